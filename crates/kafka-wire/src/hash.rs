//! The hash that maps a group or transactional id to a partition of an internal topic, and thus to its coordinator.

/// The absolute value of Java's `String.hashCode`, or 0 for `Integer.MIN_VALUE`.
pub fn abs_java_hash(text: &str) -> i32 {
    let hash =
        text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_2_29_partitions_come_from_the_absolute_java_hash() {
        assert_eq!(abs_java_hash(""), 0);
        assert_eq!(abs_java_hash("a"), 97);
        assert_eq!(abs_java_hash("test"), 3_556_498);
        // Its hash is Integer.MIN_VALUE, whose absolute value Java cannot express.
        assert_eq!(abs_java_hash("polygenelubricants"), 0);
        // A negative hash: masking the sign bit would give another partition.
        assert_eq!(abs_java_hash("zoolog-consumers") % 50, {
            let hash =
                "zoolog-consumers".bytes().fold(0i32, |h, b| h.wrapping_mul(31).wrapping_add(b.into()));
            hash.abs() % 50
        });
    }
}
