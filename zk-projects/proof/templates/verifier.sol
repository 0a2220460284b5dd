{#- An askama template. `Source` in src/solidity/source.rs has its variables. -#}
{%- macro parameters() -%}
{% if in_array %}, uint256[{{ input_words }}] calldata inputs{% else %}{% for name in names %}, uint256 {{ name }}{% endfor %}{% endif %}
{%- endmacro -%}
// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity {% if reverts %}^0.8.8{% else %}>=0.5.14 <0.9.0{% endif %};

/// @title Verifier of Groth16 proofs over {{ curve }} for one key
{%- if reverts %}
/// @notice `verify` and `verifyUnpacked` return if the proof is valid for the public inputs, and revert otherwise. `setup` returns
///         how the key was created: a person who created the key alone can forge proofs.
{%- else %}
/// @notice `verifyProof` has the interface of snarkjs' verifiers. The caller must check its result. `setup` returns how the key was
///         created: a person who created the key alone can forge proofs.
{%- endif %}
{%- if self.is_bn254() %}
/// @dev Checks e(-A, B) e(alpha, beta) e(IC0 + sum of input_i IC_i, gamma) e(C, delta) = 1. The precompiles of EIP-196 and EIP-197
///      refuse coordinates that are not below q and points that are not on the curve or, in G2, not in the subgroup.
{%- else %}
/// @dev Checks e(A, B) e(C, -delta) e(IC0 + sum of input_i IC_i, -gamma) e(alpha, -beta) = 1. The chain needs the precompiles of
///      EIP-2537. They refuse coordinates that are not below q and points that are not on the curve or not in the subgroup.
{%- endif %}
///      Do not use a proof as an identifier: anyone can turn a valid proof into other valid proofs of the same inputs.
contract {{ contract }} {
{%- if reverts %}
    /// A public input is not below the order r of the group.
    error InputNotInField(uint256 index);
    /// A precompile failed: a point of the proof is invalid, or gas ran out.
    error PrecompileFailed();
    /// The points of the proof are valid, but the proof is not valid for the public inputs.
    error ProofRejected();
    /// The proof does not have {{ 32 * self.proof_words() }} bytes, or the number of public inputs is wrong.
    error WrongLength();
{% endif %}
    // The largest valid public input: r - 1.
{%- if self.is_bn254() %}
    uint256 private constant LAST = 0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000000;
    // The modulus of the coordinates.
    uint256 private constant Q = 0x30644e72e131a029b85045b68181585d97816a916871ca8d3c208c16d87cfd47;
{%- else %}
    uint256 private constant LAST = 0x73eda753299d7d483339d80809a1d80553bda402fffe5bfeffffffff00000000;
    // Twice the price of four pairs. For an invalid point, the precompile consumes all gas that it is given.
    uint256 private constant PAIRING_GAS = 336200;
{%- endif %}
{%- if reverts %}
    // Selectors of the errors, padded to 32 bytes.
    uint256 private constant NOT_IN_FIELD = 0x98664c3700000000000000000000000000000000000000000000000000000000;
    uint256 private constant FAILED = 0x84e8169200000000000000000000000000000000000000000000000000000000;
    uint256 private constant REJECTED = 0xc3b0d8cd00000000000000000000000000000000000000000000000000000000;
{%- endif %}
    bytes32 private constant SETUP = 0x{{ setup }};

    // The verification key. Each point is x, then y. {% if self.is_bn254() %}In G2 the imaginary part of a coordinate comes first, as EIP-197 expects.{% else %}A number fills two words, and a real part comes first, as EIP-2537 expects.{% endif %}
    bytes private constant KEY =
{%- for (name, words) in points %}
        // {{ name }}
{%- for word in words %}
        hex"{{ word }}"
{%- endfor %}
{%- endfor %};
{%- if reverts %}

    /// @param proof A (x, y), B {% if self.is_bn254() %}(x imaginary, x real, y imaginary, y real), C (x, y).{% else %}(x real, x imaginary, y real, y imaginary), C (x, y), each number in two words.{% endif %}
{%- if in_array %}
    /// @param inputs {{ names.join(", ") }}.
{%- endif %}
    function verifyUnpacked(uint256[{{ self.proof_words() }}] calldata proof{{ parameters() }}) external view {
        verifyAndReturn(proof{% if in_array %}, inputs{% else %}{% for name in names %}, {{ name }}{% endfor %}{% endif %});
    }

    /// Ends the whole call, and not only this function. It is private so that a derived contract cannot call it.
    function verifyAndReturn(uint256[{{ self.proof_words() }}] calldata proof{{ parameters() }}) private view {
{%- else %}

    /// Returns true if the proof is valid for the public inputs.
    /// @param b The {% if self.is_bn254() %}imaginary{% else %}real{% endif %} part of each coordinate comes first.
{%- if !names.is_empty() %}
    /// @param inputs {{ names.join(", ") }}.
{%- endif %}
    function verifyProof({% if self.is_bn254() %}uint256[2] calldata a, uint256[2][2] calldata b, uint256[2] calldata c{% else %}uint256[4] calldata a, uint256[8] calldata b, uint256[4] calldata c{% endif %}{{ parameters() }})
        external view returns (bool)
    {
        b; c; // The code reads them through `proof`.
{%- endif %}
        assembly {
{%- if names.len() < input_words %}
            // There is no public input, so the list must consist of a zero.
            if calldataload(inputs) { mstore(0, 0) return(0, 0x20) }
{%- else if in_array %}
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
            // Leave room before the key.
            mstore(0x40, 0x300)
        }

        // An underscore keeps a name apart from those of the inputs.
        bytes memory key_ = KEY;

        // This block never returns to Solidity code, so it can overwrite memory from address 0 on.
        assembly {
{%- if !reverts %}
            // The function is external, so b and c follow a in the calldata.
            let proof := a
{%- endif %}
{% if self.is_bn254() %}{% include "pairing-bn254.yul" %}{% else %}{% include "pairing-bls12-381.yul" %}{% endif %}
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

    /// Verifies like `verifyUnpacked`, with the signature of `IVerifier`, which is the same for all keys and proof systems.
    function verify(bytes calldata proof, uint256[] calldata publicInputs) external view {
        if (proof.length != {{ "{:#x}"|format(32 * self.proof_words()) }} || publicInputs.length != {{ names.len() }}) revert WrongLength();
        uint256[{{ self.proof_words() }}] calldata points;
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

    /// Returns the Keccak-256 hash of the key: of {% if self.is_bn254() %}alpha, beta, gamma, delta and all IC points{% else %}the points above{% endif %}.
    function keyHash() external pure returns (bytes32) {
        return keccak256(KEY);
    }

    /// Returns how the key was created, as ASCII text.
    function setup() external pure returns (bytes32) {
        return SETUP;
    }
}
