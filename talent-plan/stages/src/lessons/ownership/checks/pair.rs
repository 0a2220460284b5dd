fn check() {
    for (i, j) in (0..25).map(|index| (index / 5, index % 5)) {
        let mut items = [0, 1, 2].map(Token);
        let subject = format!("pair(&mut {items:?}, {i}, {j})");
        eprintln!("calling {subject}");
        let pair: Option<(&mut Token, &mut Token)> = exercise::pair(&mut items, i, j);
        let mut first = Token(i);
        let mut second = Token(j);
        let is_valid = i != j && i < 3 && j < 3;
        expect(
            &subject,
            pair,
            is_valid.then_some((&mut first, &mut second)),
        );
    }
}
