//! What is written is read back, whatever the sizes of keys and values are.

use crate::database::Database;
use crate::pages::{Element, HEAD_PAGES, Kind, PageKind, checksum, put_page};
use crate::reader::{Rows, buckets};
use crate::{PAGE_BYTES, Shape, Writer};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::io::{self, Cursor};

/// Writes a file in two passes. Takes the pages after each row, as a caller with little memory would.
fn file(contents: &BTreeMap<String, Rows>) -> Vec<u8> {
    let write = |mut file: Vec<u8>| {
        let mut writer = Writer::default();
        for (name, rows) in contents {
            for (key, value) in rows {
                writer.put(key, value);
                file.append(&mut writer.take());
            }
            writer.end_bucket(name);
        }
        let shape = writer.finish();
        file.append(&mut writer.take());
        (shape, file)
    };
    let (shape, _) = write(Vec::new());
    let (again, file) = write(shape.head());
    assert_eq!(again, shape);
    assert_eq!(file.len() as u64, shape.bytes());
    file
}

/// Reads a bucket row by row.
fn read(file: &[u8], bucket: &str) -> io::Result<Option<Rows>> {
    let mut database = Database::open(Cursor::new(file))?;
    let Some(mut place) = database.bucket(bucket)? else {
        return Ok(None);
    };
    let mut rows = Rows::new();
    while let Some(row) = database.next_row(&mut place)? {
        rows.push(row);
    }
    Ok(Some(rows))
}

fn rows() -> impl Strategy<Value = Rows> {
    // Keys of more than a page's half leave branch pages with few children.
    let key = prop_oneof![8 => 1..20_usize, 1 => 1..PAGE_BYTES].prop_flat_map(|bytes| vec(any::<u8>(), bytes));
    let value = prop_oneof![8 => 0..100_usize, 1 => 0..3 * PAGE_BYTES].prop_map(|bytes| vec![b'v'; bytes]);
    btree_map(key, value, 0..300).prop_map(|rows| rows.into_iter().collect())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(64)))]

    #[test]
    fn a_file_has_the_rows_of_all_buckets_and_no_unused_page(one in rows(), other in rows()) {
        let contents = BTreeMap::from([("one", one), ("other", other), ("without rows", Rows::new())]);
        let contents = contents.into_iter().map(|(name, rows)| (name.to_owned(), rows)).collect();
        let file = file(&contents);
        for (name, rows) in &contents {
            prop_assert!(read(&file, name).unwrap().as_ref() == Some(rows));
        }
        prop_assert!(read(&file, "another").unwrap().is_none());
        prop_assert!(buckets(&file) == contents);
    }

    #[test]
    fn a_damaged_file_is_an_error_or_has_other_rows_and_nothing_worse(
        rows in rows(),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..20),
        cut in any::<Option<prop::sample::Index>>(),
    ) {
        let mut file = file(&BTreeMap::from([("one".to_owned(), rows)]));
        // The pages behind those that the checksum protects.
        let protected = 2 * PAGE_BYTES;
        for (at, byte) in changes {
            let at = protected + at.index(file.len() - protected);
            file[at] = byte;
        }
        if let Some(cut) = cut {
            file.truncate(cut.index(file.len()));
        }
        drop(read(&file, "one"));
    }
}

#[test]
fn a_small_bucket_is_found_where_bbolt_puts_it() {
    let mut page = Vec::new();
    put_page(0, PageKind::Leaf, &[Element::new(Kind::Row, b"k", b"v")], &mut page);
    let mut writer = Writer::default();
    // Without a page of its own, it has one behind its number and its counter.
    writer.add(Kind::Bucket, b"small", &[&[0; 16][..], &page].concat());
    let root = writer.end_tree();
    let shape = Shape {
        root,
        pages: writer.next,
    };
    let mut file = shape.head();
    file.append(&mut writer.take());
    let rows = vec![(b"k".to_vec(), b"v".to_vec())];
    assert_eq!(read(&file, "small").unwrap(), Some(rows.clone()));

    // The second page says the same as the first one.
    file[..PAGE_BYTES].fill(0);
    assert_eq!(read(&file, "small").unwrap(), Some(rows));
    file[..2 * PAGE_BYTES].fill(0);
    assert!(read(&file, "small").is_err());
}

#[test]
fn a_first_page_with_an_impossible_page_size_does_not_count() {
    let rows = vec![(b"k".to_vec(), b"v".to_vec())];
    let mut file = file(&BTreeMap::from([("key".to_owned(), rows.clone())]));
    file[24..28].copy_from_slice(&1_u32.to_le_bytes());
    let sum = checksum(&file[16..72]);
    file[72..80].copy_from_slice(&sum.to_le_bytes());
    assert_eq!(read(&file, "key").unwrap(), Some(rows));
}

#[test]
fn a_page_that_many_others_refer_to_is_not_read_for_each_of_them() {
    let (mut pages, mut page) = (Vec::new(), HEAD_PAGES);
    put_page(page, PageKind::Leaf, &[], &mut pages);
    // With 64 levels, the reader would be busy for ever.
    for _ in 0..3 {
        let child = |key: u8| Element::new(Kind::Child(page), &[key], &[]);
        let children: Vec<Element> = (0..30).map(child).collect();
        page += 1;
        put_page(page, PageKind::Branch, &children, &mut pages);
    }
    let bucket = [page.to_le_bytes(), [0; 8]].concat();
    let root = page + 1;
    let buckets = [Element::new(Kind::Bucket, b"one", &bucket)];
    put_page(root, PageKind::Leaf, &buckets, &mut pages);
    let mut file = Shape { root, pages: root + 1 }.head();
    file.append(&mut pages);
    assert!(read(&file, "one").is_err());
}

#[test]
fn rows_that_share_their_bytes_or_are_out_of_order_are_refused() {
    let rows = vec![(b"a".to_vec(), vec![b'v'; 2500]), (b"b".to_vec(), Vec::new())];
    let sound = file(&BTreeMap::from([("one".to_owned(), rows)]));
    let page = HEAD_PAGES as usize * PAGE_BYTES;

    // The second row gets nearly all bytes of the first one. With 65,000 such rows, a page would not fit into any memory.
    let mut sharing = sound.clone();
    let second = page + 32;
    for (field, number) in [(4, 17_u32), (12, 2490)] {
        sharing[second + field..][..4].copy_from_slice(&number.to_le_bytes());
    }
    let mut unordered = sound.clone();
    assert_eq!(unordered[page + 48], b'a');
    unordered[page + 48] = b'c';
    assert!(read(&sound, "one").is_ok());
    for damaged in [sharing, unordered] {
        assert!(read(&damaged, "one").is_err());
    }
}

#[test]
fn a_tree_grows_by_levels() {
    // Some 90 rows to a leaf page, and some 120 children to a branch page.
    for count in [1, 100, 12_000, 100_000_u64] {
        let rows = (0..count).map(|row| {
            let key = [&row.to_be_bytes()[..], b"_", &[0; 8]].concat();
            (key, b"ten bytes.".to_vec())
        });
        let contents = BTreeMap::from([("key".to_owned(), rows.collect())]);
        assert!(buckets(&file(&contents)) == contents, "{count}");
    }
}

#[test]
#[should_panic(expected = "keys come in order")]
fn a_key_that_comes_twice_is_a_mistake_of_the_caller() {
    let mut writer = Writer::default();
    writer.put(b"a", b"");
    writer.put(b"a", b"");
}

#[test]
fn the_checksum_is_that_of_the_standard() {
    assert_eq!(checksum(b""), 0xcbf2_9ce4_8422_2325);
    assert_eq!(checksum(b"a"), 0xaf63_dc4c_8601_ec8c);
    assert_eq!(checksum(b"foobar"), 0x8594_4171_f739_67e8);
}
