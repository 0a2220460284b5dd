fn check() {
    for text in ["set a 1", "ping", "", "  get   größe ", " "].map(String::from) {
        let mut words = exercise::Words::new(&text);
        let mut got: Vec<Option<&str>> = Vec::new();
        for _ in 0..4 {
            got.push(words.next_word());
        }
        drop(words);

        let mut parts = text.split_whitespace();
        let parts: Vec<_> = (0..4).map(|_| parts.next()).collect();
        expect(
            &format!("next_word(), four times on {text:?},"),
            &got,
            &parts,
        );
        for (word, part) in got.iter().flatten().zip(parts.iter().flatten()) {
            let subject = "the address of a word, which must be in the text,";
            expect(subject, word.as_ptr(), part.as_ptr());
        }
    }
}
