//! A parallel merge sort.

/// Insertion sort is faster than merge sort up to this length.
const SHORT: usize = 16;

/// Fills `output` with the numbers of two sorted slices, sorted.
pub fn merge(left: &[i64], right: &[i64], output: &mut [i64]) {
    let mut l = 0;
    let mut r = 0;
    while l < left.len() && r < right.len() {
        // This form needs no jump. The processor would mispredict half of the jumps.
        let from_left = usize::from(left[l] <= right[r]);
        output[l + r] = left[l].min(right[r]);
        l += from_left;
        r += 1 - from_left;
    }

    let rest = if l < left.len() {
        &left[l..]
    } else {
        &right[r..]
    };
    output[l + r..].copy_from_slice(rest);
}

/// Sorts the numbers with up to this number of threads.
pub fn merge_sort(numbers: &mut [i64], threads: usize) {
    sort_into(&mut numbers.to_vec(), numbers, threads);
}

/// Sorts `target`. Both slices must hold the same numbers. They swap their roles at each level, so
/// no level allocates.
fn sort_into(scratch: &mut [i64], target: &mut [i64], threads: usize) {
    if target.len() <= SHORT {
        return insertion_sort(target);
    }

    let middle = target.len() / 2;
    let (left, right) = scratch.split_at_mut(middle);
    let (left_scratch, right_scratch) = target.split_at_mut(middle);

    if threads > 1 {
        std::thread::scope(|scope| {
            scope.spawn(|| sort_into(left_scratch, left, threads / 2));
            sort_into(right_scratch, right, threads - threads / 2);
        });
    } else {
        sort_into(left_scratch, left, 1);
        sort_into(right_scratch, right, 1);
    }

    merge(left, right, target);
}

fn insertion_sort(numbers: &mut [i64]) {
    for end in 1..numbers.len() {
        let number = numbers[end];
        let mut i = end;
        while i > 0 && numbers[i - 1] > number {
            numbers[i] = numbers[i - 1];
            i -= 1;
        }
        numbers[i] = number;
    }
}
