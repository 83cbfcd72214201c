//! Tests of client metrics subscriptions and of the storage of pushed metrics.
use super::*;
use base::Clock;
use log::Compression;
use proptest::prelude::*;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Default)]
struct ManualClock(AtomicU64);

impl Clock for ManualClock {
    fn wall_ms(&self) -> i64 {
        self.monotonic_ms() as i64
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.load(Relaxed)
    }

    fn monotonic_us(&self) -> u64 {
        self.monotonic_ms() * 1000
    }
}

struct Bench {
    telemetry: Telemetry,
    clock: Arc<ManualClock>,
    view: ClusterView,
}

impl Bench {
    fn new(subscriptions: &[&[(&str, &str)]]) -> Bench {
        let clock = Arc::new(ManualClock::default());
        let telemetry = Telemetry::new(World { clock: clock.clone(), ..World::system() });
        let mut bench = Bench { telemetry, clock, view: ClusterView::default() };
        bench.configure(subscriptions);
        bench
    }

    fn configure(&mut self, subscriptions: &[&[(&str, &str)]]) {
        let configs = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect()
        };
        let named = subscriptions
            .iter()
            .enumerate()
            .map(|(name, pairs)| (name.to_string(), Arc::new(configs(pairs))));
        self.view.client_metrics = Arc::new(named.collect());
    }

    fn call(&self, id: u128) -> Result<Wanted, ErrorCode> {
        self.telemetry.subscribe(&self.view, client(id))
    }

    fn push(&self, wanted: &Wanted, codec: i8, metrics: &[u8]) -> Result<(), ErrorCode> {
        let push = Push { subscription_id: wanted.subscription_id, is_last: false, codec, metrics };
        self.telemetry.push(&self.view, client(wanted.instance_id.as_u128()), push)
    }

    fn wait(&self, ms: u64) {
        self.clock.0.fetch_add(ms, Relaxed);
    }

    /// Every series that is kept, as text.
    fn shown(&self) -> Vec<String> {
        let clients = self.telemetry.numbers().clients;
        let readings = clients.iter().flat_map(|client| client.readings.iter());
        readings
            .map(|(series, reading)| format!("{} {:?} {}", series.name, series.labels, reading.value))
            .collect()
    }
}

fn client(id: u128) -> TelemetryClient<'static> {
    TelemetryClient {
        instance_id: Uuid::from_u128(id),
        client_id: "shop-1",
        software: ("librdkafka", "2.16"),
        remote: ([10, 0, 0, 1], 5).into(),
        principal: "ann",
    }
}

/// A length-delimited protobuf field.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    let mut length = content.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&bytes[..], &[length as u8], content].concat()
}

/// A sum with one point. `temporality` is 1 for delta and 2 for cumulative.
fn sum(name: &str, labels: &[(&str, &str)], temporality: u8, value: f64) -> Vec<u8> {
    let label = |(key, value): &(&str, &str)| {
        field(7, &[field(1, key.as_bytes()), field(2, &field(1, value.as_bytes()))].concat())
    };
    let point: Vec<u8> =
        labels.iter().flat_map(label).chain([4 << 3 | 1]).chain(value.to_le_bytes()).collect();
    let sum = [field(1, &point), vec![2 << 3, temporality, 3 << 3, 1]].concat();
    field(1, &field(2, &field(2, &[field(1, name.as_bytes()), field(7, &sum)].concat())))
}

const ALL: &[(&str, &str)] = &[("metrics", "*"), ("interval.ms", "1000")];

#[test]
fn a_client_gets_the_union_of_its_matching_subscriptions() {
    let mut bench = Bench::new(&[
        &[("metrics", "a,b"), ("interval.ms", "9000"), ("match", "client_id=shop-.*")],
        &[("metrics", "b,c"), ("interval.ms", "7000"), ("match", "client_software_name=librdkafka")],
        &[("metrics", "d"), ("interval.ms", "100"), ("match", "client_source_port=6")],
        &[("metrics", "e"), ("interval.ms", "no number")],
    ]);
    let wanted = bench.call(0).unwrap();
    assert_eq!((wanted.prefixes.join(","), wanted.interval_ms), ("a,b,c".to_owned(), 7000));
    let id = wanted.instance_id.as_u128();
    assert_eq!(bench.call(id), Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED));
    bench.configure(&[&[("metrics", "a")], ALL]);
    assert_eq!(bench.push(&wanted, 0, &[]), Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID));
    assert_eq!(bench.call(id).unwrap().prefixes, ["*"]);
}

#[test]
fn only_subscribed_metrics_are_kept_and_clients_cannot_spoof_labels() {
    let mut bench = Bench::new(&[&[("metrics", "org.apache.kafka.producer."), ("interval.ms", "1000")]]);
    let wanted = bench.call(7).unwrap();
    let labels = [("node-id", "1"), ("node.id", "2"), ("principal", "root"), ("__name__", "up")];
    let metrics = [
        sum("org.apache.kafka.producer.sent\n", &labels, 1, 2.0),
        sum("org.apache.kafka.producer.total", &[], 2, 3.0),
        sum("org.apache.kafka.consumer.total", &[], 2, 4.0),
    ];
    for codec in CODECS {
        let compression = Compression::new(Codec::from_number(codec.into()).unwrap());
        assert_eq!(bench.push(&wanted, codec, &compression.compress(&metrics.concat()).unwrap()), Ok(()));
        bench.wait(1000);
    }
    assert_eq!(
        bench.shown(),
        [r#"kafka_client_producer_sent_ [("node_id", "2")] 8"#, "kafka_client_producer_total [] 3"]
    );
    bench.wait(EXPIRY_MS_MIN);
    assert!(bench.telemetry.numbers().clients.is_empty());
    bench.configure(&[]);
    let wanted = bench.call(7).unwrap();
    assert_eq!(bench.push(&wanted, 0, &metrics.concat()), Ok(()));
    assert!(bench.telemetry.numbers().clients.is_empty());
}

#[test]
fn pushes_are_rejected_with_kafkas_error_codes() {
    let bench = Bench::new(&[ALL]);
    let wanted = bench.call(7).unwrap();
    let large = vec![0; (1 << 20) + 1];
    let small = Compression::new(Codec::Zstd).compress(&large).unwrap();
    for (codec, metrics, error) in [
        (9, &[][..], ErrorCode::UNSUPPORTED_COMPRESSION_TYPE),
        (0, &large, ErrorCode::TELEMETRY_TOO_LARGE),
        (4, &small, ErrorCode::TELEMETRY_TOO_LARGE),
        (1, b"no gzip", ErrorCode::INVALID_RECORD),
        (0, &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f], ErrorCode::INVALID_RECORD),
    ] {
        bench.wait(1000);
        assert_eq!(bench.push(&wanted, codec, metrics), Err(error));
    }
    assert_eq!(bench.push(&wanted, 0, &[]), Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED));
    let last = Push { subscription_id: wanted.subscription_id, is_last: true, codec: 0, metrics: &[] };
    assert_eq!(bench.telemetry.push(&bench.view, client(7), last), Ok(()));
    assert_eq!(bench.telemetry.push(&bench.view, client(7), last), Err(ErrorCode::INVALID_REQUEST));
    assert_eq!(bench.telemetry.push(&bench.view, client(0), last), Err(ErrorCode::INVALID_REQUEST));
}

#[test]
fn stored_series_are_bounded_and_dropped_points_are_counted() {
    let bench = Bench::new(&[ALL]);
    let long = sum("long", &[("a", &"x".repeat(series::SERIES_BYTES_MAX))], 2, 1.0);
    let many = (0..=CLIENT_SERIES_MAX).flat_map(|number| sum(&number.to_string(), &[], 2, 1.0));
    let metrics: Vec<u8> = long.into_iter().chain(many).collect();
    let clients = SERIES_MAX / CLIENT_SERIES_MAX + 1;
    for id in 0..clients {
        assert_eq!(bench.push(&bench.call(id as u128 + 2).unwrap(), 0, &metrics), Ok(()));
    }
    let numbers = bench.telemetry.numbers();
    assert_eq!(numbers.clients.iter().map(|client| client.readings.len()).sum::<usize>(), SERIES_MAX);
    assert_eq!(numbers.dropped as usize, clients * 2 + CLIENT_SERIES_MAX);
    (0..CLIENTS_MAX).for_each(|id| drop(bench.call(id as u128 + 100)));
    assert_eq!(bench.telemetry.numbers().clients.len(), CLIENTS_MAX);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn corrupt_metrics_are_rejected_or_get_valid_prometheus_names(
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut metrics = sum("a.b", &[("c", "d"), ("e", "f")], 2, 1.0);
        for (at, byte) in damage {
            *at.get_mut(&mut metrics) = byte;
        }
        let (readings, _) = series::take_in(&metrics, &["*".to_owned()], &Readings::new(), 9).unwrap_or_default();
        for name in readings.keys().flat_map(|series| series.labels.iter().map(|(name, _)| name).chain([&series.name])) {
            prop_assert!(name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'), "{}", name);
        }
    }
}
