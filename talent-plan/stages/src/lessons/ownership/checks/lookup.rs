fn check() {
    let text = String::from("port=80\npo=1\npo=2");
    let default = String::from("none");
    for (name, range) in [("port", Some(5..7)), ("po", Some(11..12)), ("p", None)] {
        let key = String::from(name);
        let value: Option<&str> = exercise::lookup(&text, &key);
        let value_or: &str = exercise::lookup_or(&text, &key, &default);
        drop(key);

        let part = range.map(|range| &text[range]);
        expect(&format!("lookup({text:?}, {name:?})"), value, part);
        let part = part.unwrap_or(&default);
        expect(
            &format!("lookup_or({text:?}, {name:?}, {default:?})"),
            value_or,
            part,
        );
        let subject = "the address of the result, which must be in an argument,";
        expect(subject, value_or.as_ptr(), part.as_ptr());
    }
}
