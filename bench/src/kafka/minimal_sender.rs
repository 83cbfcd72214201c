//! The baseline for consumers over TLS: one thread that reads files, encrypts them in place and sends them.
//!
//! It builds TLS 1.3 records with AES-256-GCM from Zoolog's cryptography library, but has no handshake and no requests. Each byte is
//! copied twice: from the page cache, and into the socket.
use crate::limits;
use anyhow::{Result, anyhow};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::fs::File;
use std::io::{IoSliceMut, Read as _, Write};

/// A record is a header, the data, a byte for the content type, and the authentication tag.
const HEADER_BYTES: usize = 5;
const DATA_BYTES: usize = 16 << 10;
const TRAILER_BYTES: usize = 1 + 16;
const RECORD_BYTES: usize = HEADER_BYTES + DATA_BYTES + TRAILER_BYTES;
/// The records of one read and one write, which fit into the CPU's cache.
const RECORDS: usize = 16;
const APPLICATION_DATA: u8 = 23;

/// The CPU time for sending the files from the page cache to a reader on this host.
pub(super) fn cpu_seconds(files: &[File]) -> Result<f64> {
    limits::sender_cpu_seconds(|mut sender| send(files, &mut sender))
}

fn key() -> Result<LessSafeKey> {
    Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).map_err(|_| anyhow!("invalid AES key"))?))
}

fn nonce(sequence: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&sequence.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

fn send(files: &[File], output: &mut impl Write) -> Result<()> {
    let (key, mut buffer, mut sequence) = (key()?, vec![0; RECORDS * RECORD_BYTES], 0);
    for mut file in files {
        loop {
            let data = buffer
                .chunks_mut(RECORD_BYTES)
                .map(|it| IoSliceMut::new(&mut it[HEADER_BYTES..][..DATA_BYTES]));
            let read = file.read_vectored(&mut data.collect::<Vec<_>>())?;
            if read == 0 {
                break;
            }
            let length = read + read.div_ceil(DATA_BYTES) * (HEADER_BYTES + TRAILER_BYTES);
            for record in buffer[..length].chunks_mut(RECORD_BYTES) {
                seal(&key, sequence, record)?;
                sequence += 1;
            }
            output.write_all(&buffer[..length])?;
        }
    }
    Ok(())
}

/// Completes a record whose data is in place.
fn seal(key: &LessSafeKey, sequence: u64, record: &mut [u8]) -> Result<()> {
    let (header, body) = record.split_at_mut(HEADER_BYTES);
    let [high, low] = u16::try_from(body.len())?.to_be_bytes();
    header.copy_from_slice(&[APPLICATION_DATA, 3, 3, high, low]);
    let data_bytes = body.len() - TRAILER_BYTES;
    body[data_bytes] = APPLICATION_DATA;
    let (content, tag) = body.split_at_mut(data_bytes + 1);
    let sealed = key.seal_in_place_separate_tag(nonce(sequence), Aad::from(&*header), content);
    tag.copy_from_slice(sealed.map_err(|_| anyhow!("encryption failed"))?.as_ref());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::FileExt as _;

    #[test]
    fn the_records_decrypt_to_the_files() {
        let contents = [RECORDS * DATA_BYTES + DATA_BYTES + 9, 0, DATA_BYTES]
            .map(|length| (0..length).map(|at| (at % 251) as u8).collect::<Vec<u8>>());
        let files = contents.each_ref().map(|content| {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(content, 0).unwrap();
            file
        });
        let (mut sent, mut received, mut sequence) = (Vec::new(), Vec::new(), 0);
        send(&files, &mut sent).unwrap();
        let mut rest = &mut sent[..];
        while let Some((header, after)) = rest.split_first_chunk_mut::<HEADER_BYTES>() {
            let (body, after) = after.split_at_mut(u16::from_be_bytes([header[3], header[4]]).into());
            let content = key().unwrap().open_in_place(nonce(sequence), Aad::from(*header), body).unwrap();
            received.extend_from_slice(content.strip_suffix(&[APPLICATION_DATA]).unwrap());
            (rest, sequence) = (after, sequence + 1);
        }
        assert!(received == contents.concat());
    }
}
