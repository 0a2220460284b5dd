//! A tree with shared nodes, and with pointers in both directions.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

pub struct Folder {
    name: String,
    /// With an `Rc`, a parent and its child would keep each other alive.
    parent: Weak<Folder>,
    children: RefCell<Vec<Rc<Folder>>>,
}

impl Folder {
    /// Returns a folder without a parent.
    pub fn root(name: &str) -> Rc<Folder> {
        Self::new(name, Weak::new())
    }

    /// Creates a folder in `parent`, and returns it.
    pub fn add(parent: &Rc<Folder>, name: &str) -> Rc<Folder> {
        let child = Self::new(name, Rc::downgrade(parent));
        parent.children.borrow_mut().push(Rc::clone(&child));
        child
    }

    /// Returns the names from the root to this folder, such as `home/ann/notes`.
    pub fn path(&self) -> String {
        match self.parent.upgrade() {
            Some(parent) => format!("{}/{}", parent.path(), self.name),
            None => self.name.clone(),
        }
    }

    /// Returns the number of folders in this tree, including this one.
    pub fn count(&self) -> usize {
        let children = self.children.borrow();
        1 + children.iter().map(|child| child.count()).sum::<usize>()
    }

    fn new(name: &str, parent: Weak<Folder>) -> Rc<Folder> {
        Rc::new(Folder {
            name: name.to_owned(),
            parent,
            children: RefCell::default(),
        })
    }
}
