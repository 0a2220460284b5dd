// Measures gnark's Groth16 prover on a circuit and a witness of circom, for `bench zk`.
//
//	gnark setup CIRCUIT.r1cs KEY
//	gnark prove CIRCUIT.r1cs KEY WITNESS.wtns
//
// gnark cannot read a .zkey, so `setup` creates a key of its own for the same constraints. `prove`
// prints the elapsed and the CPU seconds of groth16.Prove alone, with the key already in memory.
package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"log"
	"math/big"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/consensys/gnark-crypto/ecc"
	"github.com/consensys/gnark/backend/groth16"
	"github.com/consensys/gnark/backend/witness"
	"github.com/consensys/gnark/constraint"
	bn254 "github.com/consensys/gnark/constraint/bn254"
	"github.com/consensys/gnark/logger"
)

// The sections of the formats in docs/zk/file-formats.md.
const (
	headerSection  = 1
	contentSection = 2
	scalarBytes    = 32
)

func main() {
	logger.Disable()
	switch arguments := os.Args[1:]; {
	case len(arguments) == 3 && arguments[0] == "setup":
		setup(readCircuit(arguments[1]), arguments[2])
	case len(arguments) == 4 && arguments[0] == "prove":
		prove(readCircuit(arguments[1]), arguments[2], arguments[3])
	default:
		log.Fatal("usage: gnark setup CIRCUIT.r1cs KEY | gnark prove CIRCUIT.r1cs KEY WITNESS.wtns")
	}
}

func setup(circuit *bn254.R1CS, keyPath string) {
	provingKey, verifyingKey, err := groth16.Setup(circuit)
	check(err)

	file := must(os.Create(keyPath))
	must(verifyingKey.WriteRawTo(file))
	check(provingKey.WriteDump(file))
	check(file.Close())
}

func prove(circuit *bn254.R1CS, keyPath, witnessPath string) {
	file := bufio.NewReader(must(os.Open(keyPath)))
	verifyingKey := groth16.NewVerifyingKey(ecc.BN254)
	provingKey := groth16.NewProvingKey(ecc.BN254)
	must(verifyingKey.ReadFrom(file))
	check(provingKey.ReadDump(file))
	wires := readWitness(witnessPath, circuit)
	runtime.GC()

	began, cpuBefore := time.Now(), cpuSeconds()
	proof := must(groth16.Prove(circuit, provingKey, wires))
	seconds, cpu := time.Since(began).Seconds(), cpuSeconds()-cpuBefore

	check(groth16.Verify(proof, verifyingKey, must(wires.Public())))
	fmt.Printf(`{"proof_s": %f, "proof_cpu_s": %f}`+"\n", seconds, cpu)
}

// readCircuit declares every wire as an input, so that gnark's solver only evaluates the constraints.
func readCircuit(path string) *bn254.R1CS {
	file := must(os.ReadFile(path))
	header := section(file, headerSection)
	header.take(4 + scalarBytes) // the prime with its length
	wires, outputs, publicInputs := header.uint32(), header.uint32(), header.uint32()
	header.take(4 + 8) // the numbers of private inputs and of labels
	count := header.uint32()

	circuit := bn254.NewR1CS(count)
	for wire := range wires {
		if wire <= outputs+publicInputs {
			circuit.AddPublicVariable(fmt.Sprint(wire))
		} else {
			circuit.AddSecretVariable(fmt.Sprint(wire))
		}
	}

	content := section(file, contentSection)
	combination := func() (terms constraint.LinearExpression) {
		for range content.uint32() {
			wire := content.uint32()
			terms = append(terms, circuit.MakeTerm(circuit.FromInterface(content.scalar()), wire))
		}
		return terms
	}
	blueprint := circuit.AddBlueprint(&constraint.BlueprintGenericR1C{})
	for range count {
		circuit.AddR1C(constraint.R1C{L: combination(), R: combination(), O: combination()}, blueprint)
	}
	return circuit
}

func readWitness(path string, circuit *bn254.R1CS) witness.Witness {
	content := section(must(os.ReadFile(path)), contentSection)
	content.take(scalarBytes) // gnark leaves out the constant 1
	public, secret := circuit.GetNbPublicVariables()-1, circuit.GetNbSecretVariables()

	values := make(chan any, public+secret)
	for range public + secret {
		values <- content.scalar()
	}
	close(values)

	wires := must(witness.New(ecc.BN254.ScalarField()))
	check(wires.Fill(public, secret, values))
	return wires
}

// A cursor holds the bytes that are not read yet.
type cursor []byte

func section(file cursor, number int) *cursor {
	file.take(12) // the magic word, the version and the number of sections
	for {
		found := file.uint32()
		content := file.take(int(binary.LittleEndian.Uint64(file.take(8))))
		if found == number {
			return &content
		}
	}
}

func (c *cursor) take(length int) cursor {
	taken := (*c)[:length]
	*c = (*c)[length:]
	return taken
}

func (c *cursor) uint32() int {
	return int(binary.LittleEndian.Uint32(c.take(4)))
}

func (c *cursor) scalar() *big.Int {
	bytes := slices.Clone(c.take(scalarBytes))
	slices.Reverse(bytes)
	return new(big.Int).SetBytes(bytes)
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
