pragma circom 2.0.0;

// Before 2.2, circom copies six elements here, so the source overlaps the target.
function widen(x) {
    var short[2] = [x, x + 1];
    var long[6] = [10, 20, 30, 40, 50, 60];
    long = short;
    return long;
}

template Overlap() {
    signal input x;
    signal output out[6];

    var values[6] = widen(x);
    for (var i = 0; i < 6; i++) {
        out[i] <-- values[i];
    }
}

component main = Overlap();
