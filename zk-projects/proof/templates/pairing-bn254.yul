            // The sum is at 0x00, and its next term at 0x40. In `key_`, IC0 follows the length, alpha, beta, gamma and delta.
            let ok := 1
            mstore(0x00, mload(add(key_, 0x1e0)))
            mstore(0x20, mload(add(key_, 0x200)))
{%- if in_array %}
            for { let i := 0 } lt(i, {{ names.len() }}) { i := add(i, 1) } {
                let point := add(key_, shl(6, i))
                mstore(0x40, mload(add(point, 0x220)))
                mstore(0x60, mload(add(point, 0x240)))
                mstore(0x80, calldataload(add(inputs, shl(5, i))))
                ok := and(ok, staticcall(gas(), 7, 0x40, 0x60, 0x40, 0x40))
                ok := and(ok, staticcall(gas(), 6, 0x00, 0x80, 0x00, 0x40))
            }
{%- else %}
{%- for name in names %}
            mstore(0x40, mload(add(key_, {{ "{:#x}"|format(0x220 + 0x40 * loop.index0) }})))
            mstore(0x60, mload(add(key_, {{ "{:#x}"|format(0x240 + 0x40 * loop.index0) }})))
            mstore(0x80, {{ name }})
            ok := and(ok, staticcall(gas(), 7, 0x40, 0x60, 0x40, 0x40))
            ok := and(ok, staticcall(gas(), 6, 0x00, 0x80, 0x00, 0x40))
{%- endfor %}
{%- endif %}

            // The four pairs end where the key has alpha and beta:
            // 0x000 -A, 0x040 B; 0x0c0 C, 0x100 delta; 0x180 sum, 0x1c0 gamma; 0x240 alpha, 0x280 beta.
            let pairs_ := sub(key_, 0x220)
            calldatacopy(pairs_, proof, 0x100)
            // Negate A. If y is larger than q, the result is not below q (modulo 2^256), and the precompile fails.
            mstore(add(pairs_, 0x20), sub(Q, mload(add(pairs_, 0x20))))
            mstore(add(pairs_, 0x100), mload(add(key_, 0x160)))
            mstore(add(pairs_, 0x120), mload(add(key_, 0x180)))
            mstore(add(pairs_, 0x140), mload(add(key_, 0x1a0)))
            mstore(add(pairs_, 0x160), mload(add(key_, 0x1c0)))
            mstore(add(pairs_, 0x180), mload(0x00))
            mstore(add(pairs_, 0x1a0), mload(0x20))
            mstore(add(pairs_, 0x1c0), mload(add(key_, 0x0e0)))
            mstore(add(pairs_, 0x1e0), mload(add(key_, 0x100)))
            mstore(add(pairs_, 0x200), mload(add(key_, 0x120)))
            mstore(add(pairs_, 0x220), mload(add(key_, 0x140)))
            ok := and(ok, staticcall(gas(), 8, pairs_, 0x300, 0, 0x20))
