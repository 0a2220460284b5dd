//! Task: write the stack as a linked list. Its only field is a pointer to the top node, and each
//! node owns the node below it. Dropping a stack with a million items must not crash.

pub struct Stack<T> {
    // Replace this field, and add a struct `Node<T>`.
    _top: Option<T>,
}

impl<T> Stack<T> {
    pub fn new() -> Self {
        todo!()
    }

    pub fn push(&mut self, _item: T) {
        todo!()
    }

    /// Removes the top item, and returns it.
    pub fn pop(&mut self) -> Option<T> {
        todo!()
    }

    /// Returns the top item.
    pub fn peek(&self) -> Option<&T> {
        todo!()
    }
}
