fn check() {
    for (first, second) in (0..25).map(|index| (index / 5, index % 5)) {
        let left: Vec<_> = (0..first).map(Token).collect();
        let right: Vec<_> = (10..10 + second).map(Token).collect();
        let mut all: Vec<_> = (0..first).chain(10..10 + second).map(Token).collect();
        all.sort_by_key(|token| token.0 % 10);
        let what = format!("interleave({left:?}, {right:?})");
        expect(&what, exercise::interleave(left, right), all);
    }
}
