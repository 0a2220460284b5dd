//! Moves a value out of a borrowed struct.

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
    pub fn flush(&mut self) -> Vec<T> {
        std::mem::take(&mut self.items)
    }
}
