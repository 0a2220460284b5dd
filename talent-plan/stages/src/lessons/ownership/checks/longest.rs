fn check() {
    let words = ["a", "to", "be", "three", "seven", "eleven", ""].map(String::from);
    let positions = [
        None,
        Some(0),
        Some(1),
        Some(1),
        Some(3),
        Some(3),
        Some(5),
        Some(5),
    ];
    for (count, position) in positions.into_iter().enumerate() {
        let slice: &[String] = &words[..count];
        let longest: Option<&str> = exercise::longest(slice);
        let word = position.map(|position| words[position].as_str());
        expect(&format!("longest({slice:?})"), longest, word);
        let subject = "the address of the result, which must be that of the caller's word,";
        expect(subject, longest.map(str::as_ptr), word.map(str::as_ptr));
    }
}
