fn check() {
    let mut buffer = exercise::Buffer::new();
    for count in [2, 0, 5, 1] {
        (0..count).for_each(|number| buffer.push(Token(number)));
        let items = buffer.flush();
        let subject = format!("flush() after {count} pushes");
        expect(&subject, items, (0..count).map(Token).collect());
    }
}
