//! Task: `flush` uses up the buffer. Change it so that the buffer stays usable.

pub struct Buffer<T> {
    items: Vec<T>,
}

impl<T> Buffer<T> {
    pub fn new() -> Self {
        Self { items: Vec::new() }
    }

    pub fn push(&mut self, item: T) {
        self.items.push(item);
    }

    /// Returns all items, oldest first, and leaves the buffer empty.
    pub fn flush(self) -> Vec<T> {
        self.items
    }
}
