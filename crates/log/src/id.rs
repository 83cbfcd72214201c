//! Random topic, directory and cluster IDs, in Kafka's text format.
use base::Random;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

/// A random ID with the restrictions of Kafka's `Uuid.randomUuid`: not zero or one, which are reserved, and without a leading
/// dash, which command-line tools would parse as an option.
pub fn random_id(random: &dyn Random) -> Uuid {
    loop {
        let id = Uuid::from_bytes(random.bytes16());
        if id.as_u128() > 1 && !format_id(id).starts_with('-') {
            return id;
        }
    }
}

/// An id as Kafka writes it: 22 characters of URL-safe base64.
pub fn format_id(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id.as_bytes())
}

/// Reads an id as Kafka writes it.
pub fn parse_id(text: &str) -> Option<Uuid> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    Some(Uuid::from_bytes(bytes.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU8, Ordering};

    /// Returns 16 equal bytes, starting at 0 and incrementing with each call.
    #[derive(Default)]
    struct Counting(AtomicU8);

    impl Random for Counting {
        fn fill(&self, buffer: &mut [u8]) {
            buffer.fill(self.0.fetch_add(1, Ordering::Relaxed));
        }
    }

    #[test]
    fn random_ids_are_not_reserved_and_have_no_leading_dash() {
        let random = Counting::default();
        let ids: Vec<Uuid> = (0..250).map(|_| random_id(&random)).collect();
        assert!(ids.iter().all(|id| !id.is_nil() && !format_id(*id).starts_with('-')), "{ids:?}");
        assert_eq!(
            ids.last(),
            Some(&Uuid::from_bytes([254; 16])),
            "only 0 and the four with a dash are left out"
        );
    }

    #[test]
    fn ids_round_trip() {
        let id = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);
        assert_eq!(format_id(id), "ASNFZ4mrze8BI0VniavN7w");
        assert_eq!(parse_id("ASNFZ4mrze8BI0VniavN7w"), Some(id));
        assert_eq!(parse_id("ASNFZ4mrze8BI0VniavN"), None, "too short");
    }
}
