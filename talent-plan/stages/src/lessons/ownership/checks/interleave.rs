fn check() {
    for (first, second) in (0..25).map(|index| (index / 5, index % 5)) {
        let left: Vec<_> = (0..first).map(Token).collect();
        let right: Vec<_> = (10..10 + second).map(Token).collect();
        let mut all: Vec<_> = (0..first).chain(10..10 + second).map(Token).collect();
        // The last digit is the position in its list. The sort is stable, so `left` comes first.
        all.sort_by_key(|token| token.0 % 10);
        let subject = format!("interleave({left:?}, {right:?})");
        expect(&subject, exercise::interleave(left, right), all);
    }
}
