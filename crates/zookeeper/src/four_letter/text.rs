//! Formats numbers, addresses and dates as Java does, because scripts parse them.
use std::net::{IpAddr, SocketAddr};
use time::{Duration, UtcDateTime};

/// Appends formatted text to a string, which cannot fail.
macro_rules! put {
    ($text:expr, $($argument:tt)*) => {{
        use std::fmt::Write as _;
        let _ = write!($text, $($argument)*);
    }};
}
pub(super) use put;

/// A floating-point number as `Double.toString` prints it (for the range of averages).
pub(super) fn java_double(value: f64) -> String {
    if value != 0.0 && value.abs() < 1e-3 {
        let exponent = value.abs().log10().floor();
        let mantissa = value / 10f64.powf(exponent);
        return format!("{:?}E{exponent}", (mantissa * 1e12).round() / 1e12);
    }
    format!("{value:?}")
}

/// An address as `InetAddress.getHostAddress` returns it, with IPv6 not abbreviated by `::`. This is also the ID in the `ip`
/// scheme.
pub(crate) fn java_ip(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => ip.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

/// An address as `InetSocketAddress.toString` prints one that was never resolved to a name.
pub(super) fn java_address(address: SocketAddr) -> String {
    match address {
        SocketAddr::V4(address) => format!("/{address}"),
        SocketAddr::V6(_) => format!("/[{}]:{}", java_ip(address.ip()), address.port()),
    }
}

/// A time as `Date.toString` prints it in UTC: `Sat Nov 22 18:07:00 UTC 2025`.
pub fn java_date(wall_ms: i64) -> String {
    let time = UtcDateTime::UNIX_EPOCH.saturating_add(Duration::milliseconds(wall_ms));
    let (weekday, month) = (time.weekday().to_string(), time.month().to_string());
    let (hour, minute, second) = time.as_hms();
    format!("{weekday:.3} {month:.3} {:02} {hour:02}:{minute:02}:{second:02} UTC {}", time.day(), time.year())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_look_like_javas() {
        for (value, text) in
            [(0.0, "0.0"), (1.0, "1.0"), (0.3333, "0.3333"), (0.0002, "2.0E-4"), (1234.5, "1234.5")]
        {
            assert_eq!(java_double(value), text);
        }
    }

    #[test]
    fn dates_look_like_javas() {
        assert_eq!(java_date(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(java_date(951_782_399_000), "Mon Feb 28 23:59:59 UTC 2000");
        assert_eq!(java_date(951_827_696_000), "Tue Feb 29 12:34:56 UTC 2000");
        assert_eq!(java_date(1_763_834_820_000), "Sat Nov 22 18:07:00 UTC 2025");
    }

    #[test]
    fn addresses_look_like_javas() {
        let address = |text: &str| java_address(text.parse().expect("an address"));
        assert_eq!(address("127.0.0.1:80"), "/127.0.0.1:80");
        assert_eq!(address("[::1]:80"), "/[0:0:0:0:0:0:0:1]:80");
    }
}
