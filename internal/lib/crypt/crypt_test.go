package crypt_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf16"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/lib/crypt"
	"holdfast/internal/lib/crypt/crypttest"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files again")

func check[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func opens(t *testing.T, wrappings []crypt.Wrapping, keys ...crypt.FileKey) bool {
	t.Helper()
	key, err := crypttest.Keyring(t, crypttest.KeyFile(t, keys...)).Unwrap(t.Context(), wrappings)
	if err != nil && (!crypt.IsKeyProblem(err) || errors.Is(err, crypt.ErrDamaged)) || err == nil && key.ID() != wrappings[0].DataKey {
		t.Fatalf("Unwrap with %v: %v, %v", keys, key, err)
	}
	return err == nil
}

// The files in testdata were written by the first build with encryption. Every later one must open them.
func TestGolden(t *testing.T) {
	const master, recovery, wrapped, sealed = "testdata/master.key", "testdata/recovery.key", "testdata/wrappings", "testdata/sealed"
	if *rewrite {
		private, _ := crypt.NewRecoveryKey()
		os.MkdirAll("testdata", 0o755)
		crypttest.WriteKeys(t, master, crypt.NewMasterKey())
		crypttest.WriteKeys(t, recovery, private)
		key := crypt.NewDataKey()
		os.WriteFile(wrapped, crypt.Encode(check(crypttest.Keyring(t, master, recovery).Wrap(t.Context(), key))(t)), 0o644)
		os.WriteFile(sealed, key.AEAD("golden", []byte{1}).Seal(nil, nil, []byte("text"), []byte("extra")), 0o644)
	}
	wrappings := check(crypt.Decode(check(os.ReadFile(wrapped))(t)))(t)
	for _, file := range []string{master, recovery} {
		key := check(crypttest.Keyring(t, file).Unwrap(t.Context(), wrappings))(t)
		if text := check(key.AEAD("golden", []byte{1}).Open(nil, nil, check(os.ReadFile(sealed))(t), []byte("extra")))(t); string(text) != "text" {
			t.Errorf("with %s the text is %q", file, text)
		}
	}
}

// Keys are added to a file and dropped from it at random. After each Rewrap, exactly the keys of the model open the data.
// A file without any of those changes nothing.
func TestRotation(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	private, public := crypt.NewRecoveryKey()
	listed := []crypt.FileKey{crypt.NewMasterKey()}
	all := slices.Clone(listed)
	path := crypttest.KeyFile(t, listed...)
	key := crypt.NewDataKey()
	wrappings := check(check(crypt.Open([]string{path}, []string{crypttest.KeyFile(t, public)}))(t).Wrap(t.Context(), key))(t)
	ring := crypttest.Keyring(t, path) // without the recovery key, whose wrapping must stay
	model := map[crypt.MasterID]bool{listed[0].ID(): true}
	wrongFiles := 0
	defer func() {
		if wrongFiles == 0 {
			t.Error("no file was a wrong one")
		}
	}()
	for range 40 {
		if r.IntN(8) == 0 {
			all = append(all, crypt.NewMasterKey())
			listed = slices.Clone(all[len(all)-1:])
		}
		for range r.IntN(3) {
			if i := r.IntN(len(listed)); len(listed) > 1 && r.IntN(2) == 0 {
				listed = slices.Delete(listed, i, i+1)
			} else {
				all = append(all, crypt.NewMasterKey())
				listed = slices.Insert(listed, 0, all[len(all)-1])
			}
		}
		crypttest.WriteKeys(t, path, listed...)
		want := map[crypt.MasterID]bool{}
		for i, k := range listed {
			if i == 0 || model[k.ID()] {
				want[k.ID()] = true
			}
		}
		next, changed, err := ring.Rewrap(t.Context(), key, wrappings)
		if !slices.ContainsFunc(listed, func(k crypt.FileKey) bool { return model[k.ID()] }) { // a wrong file
			if wrongFiles++; changed || !crypt.IsKeyProblem(err) || !bytes.Equal(crypt.Encode(next), crypt.Encode(wrappings)) {
				t.Fatalf("Rewrap from %v with the unrelated keys %v: changed %v, %v", model, listed, changed, err)
			}
			listed = append(listed, all[slices.IndexFunc(all, func(k crypt.FileKey) bool { return model[k.ID()] })])
			continue
		}
		if err != nil || changed != (fmt.Sprint(want) != fmt.Sprint(model)) {
			t.Fatalf("Rewrap from %v to %v: changed %v, %v", model, want, changed, err)
		}
		model, wrappings = want, check(crypt.Decode(crypt.Encode(next)))(t)
		for _, k := range all {
			if opens(t, wrappings, k) != model[k.ID()] {
				t.Fatalf("%v opens the data: %v; the wrappings are by %v", k, !model[k.ID()], crypt.Masters(wrappings))
			}
		}
		if !opens(t, wrappings, private) {
			t.Fatal("the recovery key no longer opens the data")
		}
	}
}

func TestOlderKeysOpenOnlySharedData(t *testing.T) {
	newer, older := crypt.NewMasterKey(), crypt.NewMasterKey()
	ring, key := crypttest.Keyring(t, crypttest.KeyFile(t, newer, older)), crypt.NewDataKey()
	if opens(t, check(ring.Wrap(t.Context(), key))(t), older) || !opens(t, check(ring.WrapShared(t.Context(), key))(t), older) {
		t.Error("the older key must open what WrapShared wraps, and not what Wrap does")
	}
}

// A member that is started with the private half alone must not lock out the master key, which may turn up again.
func TestRecoveryKeyAloneDropsNothing(t *testing.T) {
	private, _ := crypt.NewRecoveryKey()
	other, _ := crypt.NewRecoveryKey()
	key := crypt.NewDataKey()
	wrappings := check(crypttest.Keyring(t, crypttest.KeyFile(t, crypt.NewMasterKey(), private, other)).Wrap(t.Context(), key))(t)
	if _, changed, err := crypttest.Keyring(t, crypttest.KeyFile(t, private)).Rewrap(t.Context(), key, wrappings); changed || err != nil {
		t.Errorf("changed %v, %v", changed, err)
	}
}

func TestBrokenFileChangesNothing(t *testing.T) {
	path := crypttest.KeyFile(t)
	ring, key := crypttest.Keyring(t, path), crypt.NewDataKey()
	wrappings := check(ring.Wrap(t.Context(), key))(t)
	line := crypt.NewMasterKey().Line()
	for n := range len(line) - 1 {
		os.WriteFile(path, []byte(line[:n]), 0o600)
		_, changed, err := ring.Rewrap(t.Context(), key, wrappings)
		if changed || err == nil || strings.Contains(err.Error(), line[15:25]) {
			t.Fatalf("with %d bytes of a key: changed %v, %v", n, changed, err)
		}
		check(ring.Unwrap(t.Context(), wrappings))(t)
	}
}

func TestDamageIsNotAMissingKey(t *testing.T) {
	ring := crypttest.Keyring(t)
	wrappings := check(ring.Wrap(t.Context(), crypt.NewDataKey()))(t)
	encoded := crypt.Encode(wrappings)
	for i := range encoded {
		flipped := bytes.Clone(encoded)
		flipped[i] ^= 1 << (i % 8)
		for _, damaged := range [][]byte{flipped, encoded[:i]} {
			if _, err := crypt.Decode(damaged); !errors.Is(err, crypt.ErrDamaged) {
				t.Fatalf("at byte %d: %v", i, err)
			}
		}
	}
	for _, r := range []*crypt.Keyring{nil, crypttest.Keyring(t)} {
		_, err := r.Unwrap(t.Context(), wrappings)
		if !crypt.IsKeyProblem(err) || !strings.Contains(err.Error(), string(wrappings[0].Master)) || strings.Contains(err.Error(), "damage") {
			t.Errorf("without the key: %v", err)
		}
	}
	wrappings[0].Sealed[20]++
	if _, err := ring.Unwrap(t.Context(), wrappings); !errors.Is(err, crypt.ErrDamaged) {
		t.Errorf("with a changed wrapping: %v", err)
	}
}

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	a, b := crypt.NewMasterKey(), crypt.NewMasterKey()
	text := "# keys\n" + a.Line() + "\n  " + b.Line() + a.Line()
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	for name, content := range map[string]string{
		"Windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), "CR": strings.ReplaceAll(text, "\n", "\r"), "UTF-16": string(wide),
		"no last line break": strings.TrimSpace(text), "joined": "\ufeff" + a.Line() + "\ufeff" + b.Line(),
	} {
		path := filepath.Join(t.TempDir(), "key")
		os.WriteFile(path, []byte(content), 0o600)
		if keys, err := crypt.ReadFile(path); err != nil || fmt.Sprint(keys) != fmt.Sprint([]crypt.FileKey{a, b}) {
			t.Errorf("%s: %v, %v", name, keys, err)
		}
	}
}

func TestRefusedSources(t *testing.T) {
	private, public := crypt.NewRecoveryKey()
	master, line := crypttest.KeyFile(t), strings.TrimSpace(crypt.NewMasterKey().Line())
	for _, c := range []struct{ key, recovery, want string }{
		{"", crypttest.KeyFile(t, public), "needs --encryption-key"},
		{crypttest.KeyFile(t, public), "", "public half"},
		{master, crypttest.KeyFile(t, private), "has a private key"},
		{master, master, "has a private key"},
		{"unix:relative", "", "unix:///path"},
		{line, "", "not the key itself"},
		{"/dev/zero", "", "larger than 1 MiB"},
		{"/dev/null", "", "has no key"},
	} {
		_, err := crypt.Open(strings.Fields(c.key), strings.Fields(c.recovery))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), line) {
			t.Errorf("%.30s, %s: %v, want %q", c.key, c.recovery, err, c.want)
		}
	}
}

func TestPrintingShowsNoKey(t *testing.T) {
	master := crypt.NewMasterKey()
	_, text, _ := strings.Cut(strings.TrimSpace(master.Line()), ":")
	secret := check(base64.RawURLEncoding.DecodeString(text))(t)[:8]
	keys := check(crypttest.Keyring(t, crypttest.KeyFile(t, master)).Keys(t.Context()))(t)
	printed := fmt.Sprintf("%v %+v %#v", keys, keys, keys)
	if strings.Contains(printed, strings.Trim(fmt.Sprint(secret), "[]")) || strings.Contains(printed, fmt.Sprintf("%#x, %#x, %#x, %#x", secret[0], secret[1], secret[2], secret[3])) {
		t.Errorf("the key is in %s", printed)
	}
}

func TestPlugin(t *testing.T) {
	ctx, plugin := t.Context(), crypttest.StartPlugin(t)
	fresh := func() *crypt.Keyring { return crypttest.Keyring(t, plugin.Address) } // it has no status of the plugin yet
	ring, key := fresh(), crypt.NewDataKey()
	first := check(crypt.Decode(crypt.Encode(check(ring.Wrap(ctx, key))(t))))(t)

	plugin.Rotate()
	second, changed, err := fresh().Rewrap(ctx, key, first)
	if err != nil || !changed || len(second) != 1 || second[0].Master == first[0].Master {
		t.Fatalf("after a rotation: %v, %v, %v", crypt.Masters(second), changed, err)
	}
	if w := check(ring.Wrap(ctx, key))(t); w[0].Master != second[0].Master {
		t.Errorf("with an old status, Wrap names %s and not %s", w[0].Master, second[0].Master)
	}
	for _, w := range [][]crypt.Wrapping{first, second} {
		check(ring.Unwrap(ctx, w))(t)
	}

	_, err = crypttest.Keyring(t, crypttest.StartPlugin(t).Address).Unwrap(ctx, first)
	if _, wrong := errors.AsType[*crypt.KeyError](err); !wrong || !strings.Contains(err.Error(), first[0].PluginKey) {
		t.Errorf("with another plugin: %v", err)
	}

	for name, fail := range map[string]func(){
		"failing": func() { plugin.Before(func(context.Context) error { return errors.New("sealed") }) },
		"busy":    func() { plugin.Before(func(context.Context) error { return status.Error(codes.Unavailable, "busy") }) },
		"slow":    func() { plugin.Before(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }) },
	} {
		fail()
		short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		_, unwrapErr := fresh().Unwrap(short, first)
		kept, changed, rewrapErr := fresh().Rewrap(short, key, first)
		cancel()
		if !errors.Is(unwrapErr, crypt.ErrUnavailable) || !errors.Is(rewrapErr, crypt.ErrUnavailable) || changed || len(kept) != 1 {
			t.Errorf("%s plugin: %v; %v, changed %v", name, unwrapErr, rewrapErr, changed)
		}
	}
	plugin.Before(nil)

	file := crypttest.KeyFile(t)
	both := check(crypttest.Keyring(t, plugin.Address, file).Wrap(ctx, key))(t)
	plugin.Stop()
	if _, err := fresh().Unwrap(ctx, both); !errors.Is(err, crypt.ErrUnavailable) {
		t.Errorf("absent plugin: %v", err)
	}
	check(crypttest.Keyring(t, plugin.Address, file).Unwrap(ctx, both))(t)
	plugin.Start()
	check(fresh().Unwrap(ctx, both))(t)
}

// A KMS that refuses Decrypt while its plugin is healthy has the right key all the same (K1).
func TestThrottledPlugin(t *testing.T) {
	plugin := crypttest.StartPlugin(t)
	ring := crypttest.Keyring(t, plugin.Address)
	wrappings := check(ring.Wrap(t.Context(), crypt.NewDataKey()))(t)
	refuse := func(times int64, message string) {
		var calls atomic.Int64
		plugin.Before(func(ctx context.Context) error {
			if method, _ := grpc.Method(ctx); strings.HasSuffix(method, "/Decrypt") && calls.Add(1) <= times {
				return errors.New(message)
			}
			return nil
		})
	}
	refuse(1, "failed to decrypt")
	if _, err := ring.Unwrap(t.Context(), wrappings); !errors.Is(err, crypt.ErrUnavailable) {
		t.Errorf("with the current key: %v", err)
	}
	plugin.Rotate()
	refuse(2, "ThrottlingException: Rate exceeded")
	check(ring.Unwrap(t.Context(), wrappings))(t)
}

// A caller that cannot wait for a slow plugin gets its last answer, and the call goes on.
func TestSlowPlugin(t *testing.T) {
	plugin, answer := crypttest.StartPlugin(t), make(chan struct{})
	ring := crypttest.Keyring(t, plugin.Address)
	impatient, cancel := context.WithCancel(t.Context())
	plugin.Before(func(context.Context) error { cancel(); <-answer; return nil })
	if _, err := ring.Keys(impatient); !errors.Is(err, crypt.ErrUnavailable) {
		t.Errorf("before the first answer: %v", err)
	}
	close(answer)
	for _, err := ring.Keys(impatient); err != nil; _, err = ring.Keys(impatient) {
		runtime.Gosched()
	}
}

// A plugin is asked once a minute, every ten seconds while it fails, and sooner for a report. One that was not
// running is found as soon as it runs.
func TestPluginPace(t *testing.T) {
	plugin := crypttest.StartPlugin(t)
	var calls atomic.Int64
	var throttles atomic.Bool
	plugin.Before(func(context.Context) error {
		if calls.Add(1); throttles.Load() {
			return status.Error(codes.Unavailable, "Rate exceeded")
		}
		return nil
	})
	ring := crypttest.Keyring(t, plugin.Address)
	plugin.Stop()
	if _, err := ring.Keys(t.Context()); !errors.Is(err, crypt.ErrUnavailable) {
		t.Fatalf("without the plugin: %v", err)
	}
	plugin.Start()
	began := time.Now()
	for _, err := ring.Keys(t.Context()); err != nil; _, err = ring.Keys(t.Context()) {
		time.Sleep(10 * time.Millisecond) // gRPC connects again after a pause
	}
	if took := time.Since(began); took >= crypt.PluginRetryInterval {
		t.Errorf("the plugin is found after %v", took)
	}
	for _, c := range []struct {
		ask       func(context.Context) ([]crypt.Key, error)
		throttles bool
		want      int64 // calls in two minutes
	}{{ring.Keys, false, 2}, {ring.RecentKeys, false, 24}, {ring.Keys, true, 12}, {ring.RecentKeys, true, 12}} {
		throttles.Store(c.throttles)
		calls.Store(0)
		ring.AgeStatus(time.Hour)
		for range 120 {
			if _, err := c.ask(t.Context()); (err != nil) != c.throttles {
				t.Fatalf("the error is %v", err)
			}
			ring.AgeStatus(time.Second)
		}
		if calls.Load() != c.want {
			t.Errorf("%d calls, want %d", calls.Load(), c.want)
		}
	}
}
