            // The key begins with -delta, IC0, -gamma, alpha and -beta. With the proof before it, and the sum in the place of IC0,
            // these are the four pairs.
            let pairs_ := sub(key_, 0x1e0)
            calldatacopy(pairs_, proof, 0x200)
            let ok := 1
{%- if !names.is_empty() %}

            function copyPoint_(target_, source_) {
                mstore(target_, mload(source_))
                mstore(add(target_, 0x20), mload(add(source_, 0x20)))
                mstore(add(target_, 0x40), mload(add(source_, 0x40)))
                mstore(add(target_, 0x60), mload(add(source_, 0x60)))
            }

            // Each term of the sum is the point of an input, and then the input.
            let terms_ := mload(0x40)
{%- if in_array %}
            for { let i := 0 } lt(i, {{ names.len() }}) { i := add(i, 1) } {
                let term_ := add(terms_, mul(i, 0xa0))
                copyPoint_(term_, add(add(key_, 0x420), shl(7, i)))
                mstore(add(term_, 0x80), calldataload(add(inputs, shl(5, i))))
            }
{%- else %}
{%- for name in names %}
            copyPoint_(add(terms_, {{ "{:#x}"|format(0xa0 * loop.index0) }}), add(key_, {{ "{:#x}"|format(0x420 + 0x80 * loop.index0) }}))
            mstore(add(terms_, {{ "{:#x}"|format(0x80 + 0xa0 * loop.index0) }}), {{ name }})
{%- endfor %}
{%- endif %}
            ok := staticcall(gas(), 0x0c, terms_, {{ "{:#x}"|format(0xa0 * names.len()) }}, terms_, 0x80)
            ok := and(ok, eq(returndatasize(), 0x80))
            copyPoint_(add(terms_, 0x80), add(key_, 0x120))
            ok := and(ok, staticcall(gas(), 0x0b, terms_, 0x100, add(key_, 0x120), 0x80))
            ok := and(ok, eq(returndatasize(), 0x80))
{%- endif %}

            ok := and(ok, staticcall(PAIRING_GAS, 0x0f, pairs_, 0x600, 0, 0x20))
