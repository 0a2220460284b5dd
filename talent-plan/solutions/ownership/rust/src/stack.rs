//! A linked list, in which each node owns the next one through a `Box`.

pub struct Stack<T> {
    top: Option<Box<Node<T>>>,
}

struct Node<T> {
    item: T,
    below: Option<Box<Node<T>>>,
}

impl<T> Stack<T> {
    pub fn new() -> Self {
        Self { top: None }
    }

    pub fn push(&mut self, item: T) {
        let below = self.top.take();
        self.top = Some(Box::new(Node { item, below }));
    }

    /// Removes the top item, and returns it.
    pub fn pop(&mut self) -> Option<T> {
        let node = self.top.take()?;
        self.top = node.below;
        Some(node.item)
    }

    /// Returns the top item.
    pub fn peek(&self) -> Option<&T> {
        self.top.as_ref().map(|node| &node.item)
    }
}

impl<T> Drop for Stack<T> {
    /// Frees the nodes in a loop. The default would make one nested call for each node.
    fn drop(&mut self) {
        while self.pop().is_some() {}
    }
}
