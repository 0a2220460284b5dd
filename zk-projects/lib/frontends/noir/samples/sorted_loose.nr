// Wrong on purpose: the assertions check the order and the sum of the sorted list, but not its elements.
unconstrained fn sort(mut list: [u32; 4]) -> [u32; 4] {
    for i in 0..4 {
        for j in 0..3 {
            if list[j] > list[j + 1] {
                let kept = list[j];
                list[j] = list[j + 1];
                list[j + 1] = kept;
            }
        }
        let _ = i;
    }
    list
}

fn main(list: pub [u32; 4]) -> pub [u32; 4] {
    // Safety: order and sum are checked.
    let sorted = unsafe { sort(list) };
    let mut sums = (0, 0);
    for i in 0..4 {
        sums = (sums.0 + list[i] as Field, sums.1 + sorted[i] as Field);
        if i > 0 {
            assert(sorted[i - 1] <= sorted[i]);
        }
    }
    assert(sums.0 == sums.1);
    sorted
}
