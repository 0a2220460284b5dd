// SPDX-License-Identifier: MIT OR Apache-2.0
pragma solidity ^0.8.24;

import {Ownable} from "@openzeppelin/contracts/access/Ownable.sol";

import {numberAt, rootOf, vm, zkProve} from "../script/Cheatcodes.sol";
import {AllowlistMint} from "../src/AllowlistMint.sol";

/// Tests the mint with real proofs, which `zk-prove` creates with the key in `keys`.
contract AllowlistMintTest {
    struct Proof {
        bytes data;
        uint256 nullifier;
    }

    uint256 constant R = 0x30644e72e131a029b85045b68181585d2833e84879b9709143e1f593f0000001;
    bytes4 constant PROOF_REJECTED = bytes4(keccak256("ProofRejected()"));
    bytes4 constant INPUT_NOT_IN_FIELD = bytes4(keccak256("InputNotInField(uint256)"));

    address constant WALLET = address(0xA11CE);
    address constant THIEF = address(0xBAD);

    string constant DIRECTORY = "cache/members/";
    string constant ANN_AND_BEN = "cache/members/both.txt";
    string constant ONLY_BEN = "cache/members/ben.txt";

    AllowlistMint nft;
    /// Ann's proof for `WALLET`.
    Proof ann;

    function setUp() public {
        if (vm.isDir(DIRECTORY)) vm.removeDir(DIRECTORY, true);
        vm.createDir(DIRECTORY, true);

        string memory benLeaf = newIdentity("ben");
        vm.writeLine(ANN_AND_BEN, newIdentity("ann"));
        vm.writeLine(ANN_AND_BEN, benLeaf);
        vm.writeLine(ONLY_BEN, benLeaf);

        nft = new AllowlistMint(address(this), rootOf(ANN_AND_BEN));
        ann = prove("ann", ANN_AND_BEN, WALLET);
    }

    function test_AnySenderMintsToTheProvedRecipient() public {
        vm.prank(THIEF);
        nft.mint(ann.data, ann.nullifier, WALLET);
        vm.assertEq(nft.ownerOf(1), WALLET);
    }

    function test_FrontRunnerCannotRedirectTheToken() public {
        vm.expectPartialRevert(PROOF_REJECTED);
        nft.mint(ann.data, ann.nullifier, THIEF);
    }

    function test_ReplayedProofIsRejected() public {
        nft.mint(ann.data, ann.nullifier, WALLET);

        vm.expectPartialRevert(AllowlistMint.AlreadyMinted.selector);
        nft.mint(ann.data, ann.nullifier, WALLET);

        vm.expectPartialRevert(INPUT_NOT_IN_FIELD);
        nft.mint(ann.data, ann.nullifier + R, WALLET);
    }

    function test_ProofForAnotherDeploymentIsRejected() public {
        AllowlistMint other = new AllowlistMint(address(this), nft.root());

        vm.expectPartialRevert(PROOF_REJECTED);
        other.mint(ann.data, ann.nullifier, WALLET);
    }

    function test_RemovedMemberCannotMint() public {
        nft.setRoot(rootOf(ONLY_BEN));

        vm.expectPartialRevert(PROOF_REJECTED);
        nft.mint(ann.data, ann.nullifier, WALLET);
    }

    function test_NewRootAllowsNoSecondMint() public {
        Proof memory first = prove("ben", ANN_AND_BEN, WALLET);
        nft.mint(first.data, first.nullifier, WALLET);

        nft.setRoot(rootOf(ONLY_BEN));
        Proof memory second = prove("ben", ONLY_BEN, THIEF);

        vm.expectPartialRevert(AllowlistMint.AlreadyMinted.selector);
        nft.mint(second.data, second.nullifier, THIEF);
    }

    function test_OnlyTheOwnerSetsTheRoot() public {
        vm.expectPartialRevert(Ownable.OwnableUnauthorizedAccount.selector);
        vm.prank(THIEF);
        nft.setRoot(1);
    }

    function test_PublicChainNeedsTheKeyOfACeremony() public {
        bool isFromCeremony = nft.verifier().setup() == "ceremony with contributions";
        vm.chainId(1);

        if (!isFromCeremony) vm.expectRevert("insecure key: export the verifier of a ceremony's key, see README.md");
        new AllowlistMint(address(this), 1);
    }

    /// Creates a member's secret, and returns its leaf.
    function newIdentity(string memory member) private returns (string memory) {
        string memory result = zkProve(string.concat("merkle new-identity --secret ", DIRECTORY, member));
        return vm.parseJsonString(result, ".leaf");
    }

    function prove(string memory member, string memory list, address recipient) private returns (Proof memory) {
        // Tests run in parallel, so each one writes its proofs into its own directory.
        string memory out = string.concat(DIRECTORY, vm.toString(uint32(msg.sig)));

        string memory command = string.concat("merkle prove --secret ", DIRECTORY, member);
        command = string.concat(command, " --list ", list, " --out ", out);
        command = string.concat(command, " --root ", vm.toString(nft.root()));
        command = string.concat(command, " --scope ", vm.toString(nft.scope()));
        command = string.concat(command, " --signal ", vm.toString(uint160(recipient)));

        string memory result = zkProve(command);
        return Proof(vm.parseJsonBytes(result, ".calldata"), numberAt(result, ".nullifier"));
    }
}
