//! Packs files into a `.tar.gz`, in one folder. Pure.

use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};

/// A file of the archive.
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) content: Vec<u8>,
}

/// Packs the files. `time` is in seconds since 1970.
pub(super) fn pack(folder: &str, time: u64, entries: &[Entry]) -> io::Result<Vec<u8>> {
    let mut builder = Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for entry in entries {
        let mut header = Header::new_gnu();
        header.set_size(entry.content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(time);
        builder.append_data(
            &mut header,
            format!("{folder}/{}", entry.name),
            entry.content.as_slice(),
        )?;
    }
    builder.into_inner()?.finish()
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn every_file_is_in_the_folder_with_its_content() {
        let entries = ["a.json", "members/orders-0/metrics.txt"].map(|name| Entry {
            name: name.to_owned(),
            content: name.as_bytes().to_vec(),
        });
        let packed = pack("orders", 7, &entries).unwrap();
        let mut archive = tar::Archive::new(GzDecoder::new(packed.as_slice()));
        let mut found = Vec::new();
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut content = String::new();
            entry.read_to_string(&mut content).unwrap();
            found.push((entry.path().unwrap().display().to_string(), content));
        }
        let expected = entries.map(|entry| (format!("orders/{}", entry.name), entry.name));
        assert_eq!(found, expected);
    }
}
