{#- An askama template. `Source` in src/solidity/source.rs has its variables. -#}
{%- macro parameters() -%}
{% if in_array %}, uint256[{{ names.len() }}] calldata inputs{% else %}{% for name in names %}, uint256 {{ name }}{% endfor %}{% endif %}
{%- endmacro -%}
// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.20;

/// @title Verifier of Groth16 proofs over BN254 for one key
{%- if reverts %}
/// @notice `verify` returns if the proof is valid for the public inputs and reverts otherwise. `setup` returns how the key was
///         created: a person who created the key alone can forge proofs.
{%- else %}
/// @notice `verifyProof` has the interface of snarkjs' verifiers. The caller must check its result. `setup` returns how the key was
///         created: a person who created the key alone can forge proofs.
{%- endif %}
/// @dev Checks e(-A, B) e(alpha, beta) e(IC0 + sum of input_i IC_i, gamma) e(C, delta) = 1. The precompiles of EIP-196 and EIP-197
///      refuse coordinates that are not below q and points that are not on the curve or, in G2, not in the subgroup.
///      Do not use a proof as an identifier: anyone can turn a valid proof into other valid proofs of the same inputs.
contract {{ contract }} {
{%- if reverts %}
    /// A public input is not below the order r of the group.
    error InputNotInField(uint256 index);
    /// A precompile failed: a point of the proof is invalid, or gas ran out.
    error PrecompileFailed();
    /// The points of the proof are valid, but the proof is not valid for the public inputs.
    error ProofRejected();
    /// The proof does not have 256 bytes, or the number of public inputs is wrong.
    error WrongLength();
{% endif %}
    /// The largest valid public input: r - 1.
    uint256 private constant LAST = 0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000000;
    /// The modulus of the coordinates.
    uint256 private constant Q = 0x30644e72e131a029b85045b68181585d97816a916871ca8d3c208c16d87cfd47;
{%- if reverts %}
    /// Selectors of the errors, padded to 32 bytes.
    uint256 private constant NOT_IN_FIELD = 0x98664c3700000000000000000000000000000000000000000000000000000000;
    uint256 private constant FAILED = 0x84e8169200000000000000000000000000000000000000000000000000000000;
    uint256 private constant REJECTED = 0xc3b0d8cd00000000000000000000000000000000000000000000000000000000;
{%- endif %}
    bytes32 private constant SETUP = 0x{{ setup }};

    // The verification key. X1 and Y1 are imaginary parts, which EIP-197 expects first.
{%- for (name, word) in constants %}
    uint256 private constant {{ name }} = 0x{{ word }};
{%- endfor %}
{%- if in_array %}
    // IC1 to IC{{ names.len() }}: x, then y.
    bytes private constant IC =
{%- for word in table %}
        hex"{{ word }}"
{%- endfor %};
{%- endif %}
{%- if reverts %}

    /// @param proof A (x, y), B (x imaginary, x real, y imaginary, y real), C (x, y).
{%- if in_array %}
    /// @param inputs {{ names.join(", ") }}.
{%- endif %}
    function verify(uint256[8] calldata proof{{ parameters() }}) external view {
        verifyAndReturn(proof{% if in_array %}, inputs{% else %}{% for name in names %}, {{ name }}{% endfor %}{% endif %});
    }

    /// Ends the whole call, and not only this function. It is private so that a derived contract cannot call it.
    function verifyAndReturn(uint256[8] calldata proof{{ parameters() }}) private view {
{%- else %}

    /// Returns true if the proof is valid for the public inputs.
    /// @param b The imaginary part of each coordinate comes first.
{%- if in_array %}
    /// @param inputs {{ names.join(", ") }}.
{%- endif %}
    function verifyProof(uint256[2] calldata a, uint256[2][2] calldata b, uint256[2] calldata c{{ parameters() }})
        external view returns (bool)
    {
        b; c; // The code reads them through `proof`.
{%- endif %}
{%- if in_array %}
        // Copy the table to memory, after the first 0x300 bytes.
        assembly { mstore(0x40, 0x300) }
        bytes memory ic = IC;
{%- endif %}
        // This block never returns to Solidity code, so it can overwrite memory from address 0 on:
        // 0x000 -A, 0x040 B; 0x0c0 alpha, 0x100 beta; 0x180 sum, 0x1c0 gamma; 0x240 C, 0x280 delta.
        assembly {
{%- if !reverts %}
            // The function is external, so b and c follow a in the calldata.
            let proof := a
{%- endif %}
{%- if in_array %}
            for { let i := 0 } lt(i, {{ names.len() }}) { i := add(i, 1) } {
{%- if reverts %}
                if gt(calldataload(add(inputs, shl(5, i))), LAST) { mstore(0, NOT_IN_FIELD) mstore(4, i) revert(0, 0x24) }
{%- else %}
                if gt(calldataload(add(inputs, shl(5, i))), LAST) { mstore(0, 0) return(0, 0x20) }
{%- endif %}
            }
{%- else if let Some(condition) = self.any_input_too_large() %}
            if {{ condition }} {
                mstore(0, NOT_IN_FIELD)
{%- for (index, name) in names.iter().enumerate().rev() %}
                if gt({{ name }}, LAST) { mstore(4, {{ index }}) }
{%- endfor %}
                revert(0, 0x24)
            }
{%- endif %}
            let ok := 1
            mstore(0x180, IC0_X)
            mstore(0x1a0, IC0_Y)
{%- if in_array %}
            for { let i := 0 } lt(i, {{ names.len() }}) { i := add(i, 1) } {
                let point := add(ic, shl(6, i))
                mstore(0x1c0, mload(add(point, 0x20)))
                mstore(0x1e0, mload(add(point, 0x40)))
                mstore(0x200, calldataload(add(inputs, shl(5, i))))
                ok := and(ok, staticcall(gas(), 7, 0x1c0, 0x60, 0x1c0, 0x40))
                ok := and(ok, staticcall(gas(), 6, 0x180, 0x80, 0x180, 0x40))
            }
{%- else %}
{%- for name in names %}
            mstore(0x1c0, IC{{ loop.index }}_X)
            mstore(0x1e0, IC{{ loop.index }}_Y)
            mstore(0x200, {{ name }})
            ok := and(ok, staticcall(gas(), 7, 0x1c0, 0x60, 0x1c0, 0x40))
            ok := and(ok, staticcall(gas(), 6, 0x180, 0x80, 0x180, 0x40))
{%- endfor %}
{%- endif %}
            calldatacopy(0, proof, 0xc0)
            // Negate A. If y is larger than q, the result is not below q (modulo 2^256), and the precompile fails.
            mstore(0x20, sub(Q, mload(0x20)))
            mstore(0x0c0, ALPHA_X)
            mstore(0x0e0, ALPHA_Y)
            mstore(0x100, BETA_X1)
            mstore(0x120, BETA_X0)
            mstore(0x140, BETA_Y1)
            mstore(0x160, BETA_Y0)
            mstore(0x1c0, GAMMA_X1)
            mstore(0x1e0, GAMMA_X0)
            mstore(0x200, GAMMA_Y1)
            mstore(0x220, GAMMA_Y0)
            calldatacopy(0x240, add(proof, 0xc0), 0x40)
            mstore(0x280, DELTA_X1)
            mstore(0x2a0, DELTA_X0)
            mstore(0x2c0, DELTA_Y1)
            mstore(0x2e0, DELTA_Y0)
            ok := and(ok, staticcall(gas(), 8, 0, 0x300, 0, 0x20))
{%- if reverts %}
            // On a chain without the precompile, the call succeeds but returns no data.
            if iszero(and(ok, eq(returndatasize(), 0x20))) {
                mstore(0, FAILED)
                revert(0, 4)
            }
            if iszero(eq(mload(0), 1)) {
                mstore(0, REJECTED)
                revert(0, 4)
            }
            return(0, 0)
{%- else %}
            // On a chain without the precompile, the call succeeds but returns no data.
            mstore(0, and(and(ok, eq(returndatasize(), 0x20)), eq(mload(0), 1)))
            return(0, 0x20)
{%- endif %}
        }
    }
{%- if reverts %}

    /// Verifies like the function above, with the signature of `IVerifier`, which is the same for all keys and proof systems.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) external view {
        if (proof.length != 0x100 || publicInputs.length != {{ names.len() }}) revert WrongLength();
        uint256[8] calldata points;
        uint256[{{ names.len().max(1) }}] calldata inputs; {#- Solidity has no arrays of length 0. #}
        assembly {
            points := proof.offset
            inputs := publicInputs.offset
        }
        verifyAndReturn(points{% if in_array %}, inputs{% else %}{% for index in 0..names.len() %}, inputs[{{ index }}]{% endfor %}{% endif %});
    }

    /// Returns the number of public inputs.
    function publicInputCount() external pure returns (uint256) {
        return {{ names.len() }};
    }
{%- endif %}

    /// Returns the Keccak-256 hash of the key: of alpha, beta, gamma, delta and all IC points.
    function keyHash() external pure returns (bytes32) {
{%- if in_array %}
        // Copy the table to memory, after the first 0x300 bytes.
        assembly { mstore(0x40, 0x300) }
        bytes memory ic = IC;
{%- endif %}
        assembly {
{%- if in_array %}
            let key := sub(add(ic, 0x20), {{ "{:#x}"|format(32 * constants.len()) }})
{%- for (name, _) in constants %}
            mstore(add(key, {{ "{:#x}"|format(32 * loop.index0) }}), {{ name }})
{%- endfor %}
            mstore(0, keccak256(key, {{ "{:#x}"|format(32 * (constants.len() + table.len())) }}))
{%- else %}
{%- for (name, _) in constants %}
            mstore({{ "{:#x}"|format(32 * loop.index0) }}, {{ name }})
{%- endfor %}
            mstore(0, keccak256(0, {{ "{:#x}"|format(32 * constants.len()) }}))
{%- endif %}
            return(0, 0x20)
        }
    }

    /// Returns how the key was created, as ASCII text.
    function setup() external pure returns (bytes32) {
        return SETUP;
    }
}
