// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity 0.8.37;

import {GROUP_ORDER as R} from "./IVerifier.sol";

/// @title The curve Baby Jubjub (EIP-2494)
/// @dev The functions expect points of the curve. The addition is correct for all of them, also for equal points and the identity.
library BabyJubjub {
    uint256 private constant A = 168700;
    uint256 private constant D = 168696;
    uint256 internal constant GX = 5299619240641551281634865583518297030282874472190772894086521144482721001553;
    uint256 internal constant GY = 16950150798460657717958625567821834550301663161624707787222815936182638968203;

    /// The point (x / z, y / z). In these coordinates an addition needs no division.
    struct Point {
        uint256 x;
        uint256 y;
        uint256 z;
    }

    function point(uint256 x, uint256 y) internal pure returns (Point memory) {
        return Point(x, y, 1);
    }

    function isOnCurve(uint256 x, uint256 y) internal pure returns (bool) {
        uint256 xx = mulmod(x, x, R);
        uint256 yy = mulmod(y, y, R);
        return x < R && y < R && addmod(mulmod(A, xx, R), yy, R) == addmod(1, mulmod(D, mulmod(xx, yy, R), R), R);
    }

    /// Adds q to p, and stores the sum in p (Bernstein et al., Twisted Edwards Curves, 2008, section 6).
    function add(Point memory p, Point memory q) internal pure {
        unchecked {
            uint256 zz = mulmod(p.z, q.z, R);
            uint256 xx = mulmod(p.x, q.x, R);
            uint256 yy = mulmod(p.y, q.y, R);
            uint256 mixed = mulmod(p.x + p.y, q.x + q.y, R) + 2 * R - xx - yy;
            uint256 e = mulmod(D, mulmod(xx, yy, R), R);
            uint256 f = mulmod(zz, zz, R) + R - e;
            uint256 g = f + 2 * e;
            p.x = mulmod(mulmod(zz, f, R), mixed, R);
            p.y = mulmod(mulmod(zz, g, R), yy + R - mulmod(A, xx, R), R);
            p.z = mulmod(f, g, R);
        }
    }

    function negate(Point memory p) internal pure {
        p.x = (R - p.x) % R;
    }

    function times(Point memory p, uint256 factor) internal pure returns (Point memory product) {
        product = point(0, 1);
        Point memory power = Point(p.x, p.y, p.z);
        while (factor != 0) {
            if (factor & 1 == 1) add(product, power);
            factor >>= 1;
            if (factor != 0) add(power, power);
        }
    }

    function equals(Point memory p, Point memory q) internal pure returns (bool) {
        return mulmod(p.x, q.z, R) == mulmod(q.x, p.z, R) && mulmod(p.y, q.z, R) == mulmod(q.y, p.z, R);
    }

    function coordinates(Point memory p) internal view returns (uint256[2] memory) {
        uint256 factor = inverse(p.z);
        return [mulmod(p.x, factor, R), mulmod(p.y, factor, R)];
    }

    /// Returns 1 / value, computed by the precompile for modular powers.
    function inverse(uint256 value) internal view returns (uint256 result) {
        uint256[6] memory input = [32, 32, 32, value, R - 2, R];
        assembly ("memory-safe") {
            if iszero(staticcall(gas(), 5, input, 192, 0, 32)) { revert(0, 0) }
            result := mload(0)
        }
    }
}
