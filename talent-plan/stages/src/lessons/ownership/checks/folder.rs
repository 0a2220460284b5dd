use std::rc::Rc;

use exercise::Folder;

fn check() {
    let home = Folder::root("home");
    let [ann, bob] = ["ann", "bob"].map(|name| Folder::add(&home, name));
    let notes = Folder::add(&ann, "notes");
    let folders = [home, ann, bob, notes];
    let paths = ["home", "home/ann", "home/bob", "home/ann/notes"];
    for ((folder, path), count) in folders.iter().zip(paths).zip([4, 2, 1, 1]) {
        expect("path()", &*folder.path(), path);
        expect(
            &format!("count() of {path} among {paths:?}"),
            folder.count(),
            count,
        );
    }

    let watched = folders.each_ref().map(Rc::downgrade);
    let alive = || watched.iter().filter(|it| it.strong_count() > 0).count();
    let root = Rc::clone(&folders[0]);
    drop(folders);
    expect(
        "the number of folders that the root keeps alive",
        alive(),
        4,
    );
    drop(root);
    expect("the number of folders that outlive their root", alive(), 0);
}
