package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	"holdfast/internal/cli/keyfile"
)

const (
	// prefix has all keys of an input, in ten equal parts. Rows that need a file or a request for each key take the
	// first part.
	prefix    = "/svc/"
	parts     = 10
	firstPart = prefix + "team-00/"
	// leastKeys gives each part a key at the smaller size.
	leastKeys = parts * sizeFactor
)

// input describes the keys of a run.
type input struct {
	name, about string
	keys        int
	// below returns the name of a key within its part. The names are in the order of their numbers.
	below       func(i int) string
	value       func(i int, random *rand.ChaCha8) []byte
	secure      bool // clients need TLS and a password
	memberFlags []string
}

// The files of all inputs stay below the 64 MiB that export and load allow.
var inputs = []input{
	{name: "small", about: "values of 44 bytes", keys: 400_000, below: settingName, value: textOf(44)},
	{name: "large", about: "values of 100 kB", keys: 500, below: settingName, value: textOf(100_000)},
	{name: "awkward", about: "keys of 500 bytes in 20 levels, values with lines or binary, TLS and a password",
		keys: 20_000, below: deepName, value: mixedValue, secure: true},
}

func chooseInputs(names []string, scale float64) (chosen []input, err error) {
	for _, name := range names {
		i := slices.IndexFunc(inputs, func(in input) bool { return in.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no input %q", name)
		}
		in := inputs[i]
		if in.keys = int(scale*float64(in.keys)) / leastKeys * leastKeys; in.keys < leastKeys {
			return nil, fmt.Errorf("-scale leaves the input %s fewer than %d keys", name, leastKeys)
		}
		chosen = append(chosen, in)
	}
	return chosen, nil
}

func settingName(i int) string { return fmt.Sprintf("app-%04d/setting-%03d", i/500, i%500) }

// deepName has a level for each digit of the number, and long levels that many keys share.
func deepName(i int) string {
	digits := strings.Join(strings.Split(fmt.Sprintf("%06d", i), ""), "/")
	return strings.Repeat("a level with spaces and ümlauts: #1/", 12) + digits + strings.Repeat("-", 30) + "end"
}

func textOf(size int) func(int, *rand.ChaCha8) []byte {
	return func(_ int, random *rand.ChaCha8) []byte {
		return hex.AppendEncode([]byte("v-"), randomBytes(size/2-1, random))
	}
}

func mixedValue(i int, random *rand.ChaCha8) []byte {
	switch i % 3 {
	case 0:
		return append([]byte{0}, randomBytes(150, random)...)
	case 1:
		return fmt.Appendf(nil, `{"id": "%x", "url": "https://x/?a&b", "note": "it's on!"}`, randomBytes(60, random))
	}
	return fmt.Appendf(nil, "# settings\nid = %x\n\n[limits]\nlevel = %d\n", randomBytes(60, random), i)
}

func randomBytes(n int, random *rand.ChaCha8) []byte {
	b := make([]byte, n)
	_, _ = random.Read(b) // it cannot fail
	return b
}

// key returns the name of a key by its number.
func (in input) key(i int) string {
	inPart := in.keys / parts
	return fmt.Sprintf("%steam-%02d/%s", prefix, i/inPart, in.below(i%inPart))
}

// writeFile writes a file for load. Each version has other values. It keeps no keys, because the kernel counts the
// memory of this process in the peak of each command that it starts.
func (in input) writeFile(path string, version byte) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	random := rand.NewChaCha8([32]byte{version})
	err = keyfile.Encode(file, false, prefix, 1, func(visit func(key, value []byte) error) error {
		for i := range in.keys {
			if err := visit([]byte(in.key(i)), in.value(i, random)); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, file.Close())
}
