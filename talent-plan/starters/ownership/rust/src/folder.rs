//! Task: add fields, and write the methods. A folder keeps its children alive, and knows its
//! parent. When the last pointer to the root is dropped, the whole tree must be freed.

use std::rc::Rc;

pub struct Folder {}

impl Folder {
    /// Returns a folder without a parent.
    pub fn root(_name: &str) -> Rc<Folder> {
        todo!()
    }

    /// Creates a folder in `parent`, and returns it.
    pub fn add(_parent: &Rc<Folder>, _name: &str) -> Rc<Folder> {
        todo!()
    }

    /// Returns the names from the root to this folder, such as `home/ann/notes`.
    pub fn path(&self) -> String {
        todo!()
    }

    /// Returns the number of folders in this tree, including this one.
    pub fn count(&self) -> usize {
        todo!()
    }
}
