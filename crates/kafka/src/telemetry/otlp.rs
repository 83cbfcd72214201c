//! Reads the gauges and sums from OpenTelemetry's `MetricsData`, a protobuf message.
//!
//! Invariants: no allocation is sized by a length field in the input, nothing recurses, and the time is linear in the input size.
//! Unneeded fields are skipped.

/// The input is not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// The type and temporality of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MetricKind {
    /// Whether it is monotonic.
    pub(super) is_counter: bool,
    /// Whether it is the change since the last push.
    pub(super) is_delta: bool,
}

/// A name and its value.
pub(super) type Attribute<'a> = (&'a str, &'a str);

/// How many attributes of a resource, and how many of a point, are read.
const ATTRIBUTES_MAX: usize = 16;

/// One data point.
#[derive(Debug, PartialEq)]
pub(super) struct Point<'a, 'b> {
    pub(super) name: &'a str,
    pub(super) kind: MetricKind,
    /// The string attributes of the resource, followed by those of the point.
    pub(super) attributes: &'b [Attribute<'a>],
    pub(super) value: f64,
}

/// Visits every point.
pub(super) fn read<'a>(data: &'a [u8], mut visit: impl FnMut(Point<'a, '_>)) -> Result<(), Malformed> {
    each(data, 1, |resource_metrics| {
        let mut attributes = Vec::new();
        each(resource_metrics, 1, |resource| read_attributes(resource, 1, &mut attributes, ATTRIBUTES_MAX))?;
        each(resource_metrics, 2, |scope| {
            each(scope, 2, |metric| read_metric(metric, &mut attributes, &mut visit))
        })
    })
}

fn read_metric<'a>(
    metric: &'a [u8],
    attributes: &mut Vec<Attribute<'a>>,
    visit: &mut impl FnMut(Point<'a, '_>),
) -> Result<(), Malformed> {
    let (mut name, mut points) = ("", &[][..]);
    for field in Fields(metric) {
        match field? {
            (1, Value::Bytes(bytes)) => name = text(bytes)?,
            // A gauge or a sum; only a sum has the fields 2 and 3.
            (5 | 7, Value::Bytes(bytes)) => points = bytes,
            _ => {}
        }
    }
    let mut kind = MetricKind { is_counter: false, is_delta: false };
    for field in Fields(points) {
        match field? {
            (2, Value::Varint(temporality)) => kind.is_delta = temporality == 1,
            (3, Value::Varint(is_monotonic)) => kind.is_counter = is_monotonic != 0,
            _ => {}
        }
    }
    let of_resource = attributes.len();
    each(points, 1, |point| {
        read_attributes(point, 7, attributes, of_resource + ATTRIBUTES_MAX)?;
        let mut value = None;
        for field in Fields(point) {
            match field? {
                (4, Value::Fixed(bits)) => value = Some(f64::from_bits(bits)),
                (6, Value::Fixed(bits)) => value = Some(bits as i64 as f64),
                _ => {}
            }
        }
        if let Some(value) = value {
            visit(Point { name, kind, attributes, value });
        }
        attributes.truncate(of_resource);
        Ok(())
    })
}

fn read_attributes<'a>(
    message: &'a [u8],
    number: u64,
    attributes: &mut Vec<Attribute<'a>>,
    most: usize,
) -> Result<(), Malformed> {
    each(message, number, |pair| {
        let (mut key, mut value) = ("", None);
        each(pair, 1, |bytes| text(bytes).map(|text| key = text))?;
        each(pair, 2, |any| each(any, 1, |bytes| text(bytes).map(|text| value = Some(text))))?;
        attributes.extend(value.filter(|_| attributes.len() < most).map(|value| (key, value)));
        Ok(())
    })
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed)
}

/// Visits the length-delimited fields with this field number.
fn each<'a>(
    message: &'a [u8],
    number: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    Fields(message).try_for_each(|field| match field? {
        (found, Value::Bytes(bytes)) if found == number => visit(bytes),
        _ => Ok(()),
    })
}

enum Value<'a> {
    Varint(u64),
    /// A 64-bit value.
    Fixed(u64),
    Bytes(&'a [u8]),
    /// A 32-bit value, which no needed field uses.
    Short,
}

/// The fields of a message, with their numbers.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn varint(&mut self) -> Option<u64> {
        let length = self.0.iter().take(10).position(|byte| *byte < 0x80)? + 1;
        Some(self.take(length)?.iter().rev().fold(0, |high, byte| high << 7 | u64::from(byte & 0x7f)))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    fn field(&mut self) -> Option<(u64, Value<'a>)> {
        let key = self.varint()?;
        let value = match key & 7 {
            0 => Value::Varint(self.varint()?),
            1 => Value::Fixed(u64::from_le_bytes(self.take(8)?.try_into().ok()?)),
            2 => {
                let length = usize::try_from(self.varint()?).ok()?;
                Value::Bytes(self.take(length)?)
            }
            5 => self.take(4).map(|_| Value::Short)?,
            _ => return None,
        };
        Some((key >> 3, value))
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u64, Value<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.0.is_empty()).then(|| self.field().ok_or(Malformed))
    }
}
