//! Files as people save them.

use super::*;

fn parsed(text: &[u8], extension: &str, key: Option<&str>) -> String {
    let show = |record: &NewRecord| {
        let value = record.value.as_ref().map_or("tombstone".to_owned(), Payload::to_string);
        let headers = record
            .headers
            .iter()
            .map(|header| format!("+{}:{}", header.key, header.value.clone().unwrap_or_default()));
        format!("{}={value}{}", record.key.clone().unwrap_or_default(), String::from_iter(headers))
    };
    let mut notices = Vec::new();
    match parse(text, extension, key, &mut notices) {
        Ok(records) => {
            Vec::from_iter(records.iter().map(show).chain(notices.split_off(1))).join(" ")
        }
        Err(error) => error,
    }
}

/// An expectation that ends in `...` is only the start.
#[track_caller]
fn assert_read(extension: &str, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let actual = parsed(text.as_bytes(), extension, None);
        match expected.strip_suffix("...") {
            Some(start) => assert!(actual.starts_with(start), "{text:?}: {actual}"),
            None => assert_eq!(actual, *expected, "{text:?}"),
        }
    }
}

#[test]
fn an_array_gives_its_elements_as_they_are_spelled() {
    assert_read(
        "json",
        &[
            (r#"[{"a":1.10},{"a":" b "}]"#, r#"={"a":1.10} ={"a":" b "}"#),
            ("\n[\n  {\n    \"a\": [\n      1\n    ]\n  },\n  2\n]\n", r#"={"a": [1]} =2"#),
            ("[1,2]\n[3]\n", "=[1,2] =[3]"),
            ("[]", "it has no records"),
            ("[\n{},\n]", "it is not a valid JSON array: trailing comma at line 3..."),
            ("{\n\"a\": 1\n}", "line 1 is not JSON..."),
        ],
    );
    assert_read("txt", &[("[{},{}]", "={} ={}"), ("[1,2]", "=[1,2]"), ("[a] b", "=[a] b")]);
    assert!(parsed(b"[\n{\"k\":1},\n\n{}]", "json", Some("k")).starts_with("line 4 has no field"));
}

#[test]
fn a_table_is_found_among_what_spreadsheets_add() {
    let ann = r#"={"order":"o1","customer":"Ann"}"#;
    let titled = &*format!("{ann} line 1 is taken for a title, and skipped");
    assert_read(
        "csv",
        &[
            ("Orders March\norder;customer\no1;Ann\n", titled),
            ("Orders March;\n;\norder;customer\no1;Ann\n", titled),
            ("Orders, March\norder;customer\no1;Ann\n", titled),
            ("Orders, March\na,b,c\n1,2,3\n", "line 2 has 3 columns, but line 1 names 2..."),
            ("Orders\norder;customer\no1\no2;Bo\n", "line 3 has 1 columns, but line 2 names 2..."),
            ("sep=;\norder;customer\no1;Ann\n", ann),
            ("\"sep=:\"\norder:customer\no1:Ann\n", ann),
            ("sep=;\na,b\n1,2\n", r#"={"a,b":"1,2"}"#),
            ("order,customer\no1, \"Ann\"\n", ann),
            ("a,b\n \"1, \"\"2\"\"\" ,5\" x\n", r#"={"a":"1, \"2\"","b":"5\" x"}"#),
            ("order, \"customer\"\no1, Ann\n", ann),
            ("order,customer,,\no1,Ann,,\n", ann),
            ("order,customer,,\no1,Ann\n", ann),
            ("order,customer\no1,Ann,,\n", ann),
            (",a\n0,x\n", r#"={"":"0","a":"x"}"#),
            ("a,b,,\n1,2,3,4\n", "line 2 has values in columns that line 1 does not name"),
            ("total\n1,5\n2,7\n", "line 2 has 2 columns, but line 1 names 1..."),
            ("order;;\no1;;\n", r#"={"order":"o1"}"#),
            ("order;total\no1;1,5\no2;2,5;x\no3;3,5\n", "line 3 has 3 columns..."),
            ("Details,,Values\na,b,c\n1,2,3\n", "line 2 has values in columns that..."),
            ("note\na;b\nc\n", r#"={"note":"a;b"} ={"note":"c"}"#),
        ],
    );
    assert_read("tsv", &[("order;customer\no1;Ann\n", ann), ("a\n1,2\n", r#"={"a":"1,2"}"#)]);
}

#[test]
fn two_separators_that_fit_equally_are_an_error() {
    let both = "both `;` and `,` could separate its columns; add the first line `sep=;` or `sep=,`";
    let amount = r#"={"order":"o1","amount, EUR":"10,50"}"#;
    assert_read(
        "csv",
        &[
            ("order;amount, EUR\no1;10,50\n", both),
            ("Orders\norder;amount, EUR\no1;10,50\no2;7,00\n", both),
            ("net, EUR;gross, EUR\n10,50;12,50\n", both),
            ("order\tamount, EUR\no1\t10,50\n", "both `<tab>` and `,` could..."),
            ("a|b;c\n1|2;3\n", "both `|` and `;` could..."),
            ("sep=;\norder;amount, EUR\no1;10,50\n", amount),
            ("sep=\t\norder\tamount, EUR\no1\t10,50\n", amount),
            ("sep=,\na;b,c\n1;2,3\n", r#"={"a;b":"1;2","c":"3"}"#),
            // Quotes, another row or more columns decide.
            ("order;\"amount, EUR\"\no1;\"10,50\"\n", amount),
            ("order;amount, EUR\no1;\"10,50\"\n", amount),
            ("a,\"b;c\"\n1,\"2;3\"\n", r#"={"a":"1","b;c":"2;3"}"#),
            ("order;amount, EUR\no1;10,50\no2;7\n", &format!("{amount} ...")),
            ("a;b;c, d\n1;2;3,5\n", r#"={"a":"1","b":"2","c, d":"3,5"}"#),
        ],
    );
}

#[test]
fn the_first_notice_reports_how_the_file_was_read() {
    let record = r#"{"key":"k","value":"v","headers":[]}"#;
    let unwrapped = ", and unwrapped each into its key, value and headers";
    let table = "1 record, one from each row of a table with the separator";
    for (text, extension, expected) in [
        ("a\n\nb\n", "txt", "2 records, one from each line of text"),
        ("[1]\n[2]\n", "jsonl", "2 records, one from each line of JSON"),
        ("[{},{}]", "jsonl", "2 records, one from each element of its JSON array"),
        ("[{},{}]", "txt", "2 records, one from each element of its JSON array"),
        (record, "jsonl", &format!("1 record, one from each line of JSON{unwrapped}")),
        (
            &format!("[{record}]"),
            "json",
            &format!("1 record, one from each element of its JSON array{unwrapped}"),
        ),
        (r#"{"key":"k","value":"v"}"#, "jsonl", "1 record, one from each line of JSON"),
        ("Title\na;b;;\n1;2\n", "csv", &format!("{table} `;` and the header `a` and `b`")),
        ("a\n1\n", "tsv", &format!("{table} `<tab>` and the header `a`")),
    ] {
        let mut notices = Vec::new();
        parse(text.as_bytes(), extension, None, &mut notices).unwrap();
        assert_eq!(notices[0], format!("read {expected}"));
    }
    let keyed = parsed(record.as_bytes(), "jsonl", Some("id"));
    assert_eq!(keyed, "k=v --input-key does not apply to whole records");
}

#[test]
fn binary_data_is_refused() {
    let protobuf = "\x0a\x02o1\x12\x03Ann\x18\x0a";
    assert_read(
        "",
        &[
            (protobuf, "line 2 has binary data; write each record as..."),
            ("\x0a\x01A", "line 2 has binary data..."),
            ("\0\0\0\0\x01\x04o1", "line 1 has binary data..."),
            ("8=FIX\x019=5\n", "=8=FIX\x019=5"),
        ],
    );
    assert_read("pb", &[("\x0a\x09nine char", "a binary file does not show...")]);
}

#[test]
fn whole_records_keep_their_keys_headers_and_bytes() {
    let line = r#"{"partition":7,"offset":3,"key":"k","value":{"hex":"ff0a"},"headers":[{"key":"h","value":"1"}]}"#;
    let not_one = "the file has records with a key, a value and headers, but line 2 is not one:";
    assert_read(
        "jsonl",
        &[
            (&format!("{line}\n{{\"key\":\"j\",\"value\":null}}"), "k=0xff0a+h:1 j=tombstone"),
            (r#"[{"value":{"hex":"ff"}},{"value":"a"}]"#, "=0xff =a"),
            (
                &format!("{line}\n{{\"value\":{{\"hex\":\"f\"}}}}"),
                &format!("{not_one} invalid hex..."),
            ),
            (&format!("{line}\n{{\"key\":\"j\"}}"), &format!("{not_one} missing field `value`")),
            (
                r#"{"key":"k","value":1}"#,
                r#"={"key":"k","value":1} each whole object is sent as a value..."#,
            ),
            (r#"{"value":{"base64":"/w=="}}"#, "=0xff"),
            (
                r#"{"value":1,"headers":[],"at":2}"#,
                r#"={"value":1,"headers":[],"at":2} each whole..."#,
            ),
            (r#"{"offset":3,"value":1}"#, r#"={"offset":3,"value":1}"#),
        ],
    );
}

#[test]
fn each_format_gives_its_records_or_names_the_line() {
    for (text, extension, key, expected) in [
        (&b"a b\r\n\r\nc"[..], "txt", None, "=a b =c"),
        (
            b"\xef\xbb\xbf{\"k\": 1}\n{\"k\":null}\n",
            "jsonl",
            Some("k"),
            r#"1={"k": 1} ={"k":null}"#,
        ),
        (br#"{"o":{"id":"x"}}"#, "log", Some("/o/id"), r#"x={"o":{"id":"x"}}"#),
        (b"k,v\na,\"1,\n2\"\n,\n", "csv", Some("k"), r#"a={"k":"a","v":"1,\n2"}"#),
        (b"k; v\na;1,5\n", "csv", Some("v"), r#"1,5={"k":"a","v":"1,5"}"#),
        (b"k, v,\na, b,\n", "csv", Some("v"), r#"b={"k":"a","v":"b"}"#),
        (b"k,v\na, b\n", "csv", None, r#"={"k":"a","v":" b"}"#),
        (b"\xff\xfek\0\n\0a\0", "tsv", None, r#"={"k":"a"}"#),
        (b"k,v\na,1\nb\n", "csv", None, "line 3 has 1 columns"),
        (b"k,v\na,\"1\nb,\"\"\nc,3\n", "csv", None, "line 2 opens a quote that is never closed"),
        (b"k,k\na,1\n", "csv", None, "line 1 names the column `k` twice"),
        (
            b"k,v\na,1\n",
            "csv",
            Some("id"),
            "line 2 has no field `id` for --input-key, only k and v",
        ),
        (b"{}\n{\n", "json", None, "line 2 is not JSON"),
        (b"a\n\xe9\n", "", None, "line 2 is not valid text"),
        (b"k,v\n", "csv", None, "it has no records"),
    ] {
        let actual = parsed(text, extension, key);
        assert!(actual.starts_with(expected), "{actual}");
    }
    assert!(parsed(&b"a\n".repeat(MAX_READ_RECORDS + 1), "", None).starts_with("it has more than"));
}

#[test]
fn a_key_stays_in_one_partition_and_batches_stay_small() {
    let path = tempfile::NamedTempFile::with_suffix(".csv").unwrap();
    let rows = (0..600).map(|index| format!("{},{index:01000}\n", ["21", "abc"][index % 2]));
    std::fs::write(&path, format!("k,v\n{}", String::from_iter(rows))).unwrap();
    let batches = batches(path.path(), Some("k"), ("t", 2), &mut Vec::new()).unwrap();
    let shape = Vec::from_iter(batches.iter().map(|it| (it.partition, it.records.len() / 100)));
    assert_eq!(shape, [(0, 2), (1, 2), (1, 0), (0, 0)]);
}
