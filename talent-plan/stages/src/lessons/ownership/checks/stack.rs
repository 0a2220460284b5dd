use std::rc::Rc;

use exercise::Stack;

fn check() {
    let mut stack = Stack::new();
    let mut model = Vec::new();
    let steps = "-++-++---+";
    for (number, step) in steps.chars().enumerate() {
        let after = format!("after {:?} (+ is push, - is pop)", &steps[..number]);
        expect(&format!("peek() {after}"), stack.peek(), model.last());
        if step == '+' {
            stack.push(Token(number));
            model.push(Token(number));
        } else {
            expect(&format!("pop() {after}"), stack.pop(), model.pop());
        }
    }
    let subject = "the size of a Stack in bytes, which must be that of one pointer,";
    expect(subject, size_of::<Stack<[u8; 100]>>(), size_of::<usize>());

    let mut large = Stack::new();
    let item = Rc::new(());
    (0..1_000_000).for_each(|_| large.push(Rc::clone(&item)));
    eprintln!("dropping a stack with a million items");
    drop(large);
    let subject = "the number of items that outlive their stack";
    expect(subject, Rc::strong_count(&item) - 1, 0);
}
