package hardware

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	Init()
	m.Run()
}

func check(t *testing.T, err error) {
	t.Helper()
	if errors.Is(err, ErrUnavailable) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// takesAtLeast asserts only a lower bound, which a busy machine cannot break.
func takesAtLeast(t *testing.T, least time.Duration, f func() error) {
	t.Helper()
	began := time.Now()
	check(t, f())
	if took := time.Since(began); took < least {
		t.Errorf("it took %v, want at least %v", took, least)
	}
}

func noise(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

// A disk keeps its data, follows its model, and counts at the device (H1, H2).
func TestDiskIntegration(t *testing.T) {
	const size = 1 << 20
	d, err := NewDisk(t.TempDir(), DiskModel{Write: Limits{BytesPerSecond: 5 * size}})
	check(t, err)
	defer func() { check(t, d.Close()) }()
	// A later device must not keep the first disk mounted, or Remount would leave the cache warm.
	second, err := NewDisk(t.TempDir(), DiskModel{})
	check(t, err)
	defer func() { check(t, errors.Join(second.Stall(time.Hour), second.Close())) }()

	before, err := d.Counters()
	check(t, err)
	name, data := filepath.Join(d.Dir(), "file"), noise(size)
	takesAtLeast(t, 200*ms, func() error { return errors.Join(os.WriteFile(name, data, 0o600), d.Sync()) })
	check(t, d.Remount())
	var read []byte
	takesAtLeast(t, 200*ms, func() (err error) {
		check(t, d.Stall(200*ms))
		read, err = os.ReadFile(name)
		return err
	})
	if !bytes.Equal(read, data) {
		t.Error("the file has changed")
	}
	after, err := d.Counters()
	check(t, err)
	if c := after.Sub(before); c.WrittenBytes/size != 1 || c.ReadBytes < size || c.Flushes == 0 {
		t.Errorf("after a write and a cold read of 1 MiB, the counters are %+v", c)
	}
	check(t, errors.Join(os.WriteFile(name, make([]byte, size), 0o600), d.Sync()))
	zeroed, err := d.Counters()
	check(t, err)
	if after.Sub(before).ZeroBytes >= size || zeroed.Sub(after).ZeroBytes < size {
		t.Errorf("the counters are %+v after 1 MiB of data, and %+v after 1 MiB of zeros", after, zeroed)
	}
}

// A program that is killed with unwritten data on a stalled disk ends, and leaves nothing behind (H3).
func TestKilledOwnerIntegration(t *testing.T) {
	const variable = "TESTKIT_KILLED_OWNER"
	if dir := os.Getenv(variable); dir != "" {
		d, err := NewDisk(dir, DiskModel{})
		check(t, err)
		check(t, os.WriteFile(filepath.Join(dir, "file"), noise(1<<20), 0o600))
		check(t, d.Stall(2*time.Minute))
		sequence := filepath.Join("/sys/block", filepath.Base(d.loop.Name()), "diskseq") // grows when it is cleared
		number, err := os.ReadFile(sequence)
		check(t, err)
		fmt.Printf("%s %s", sequence, number)
		check(t, unix.Kill(os.Getpid(), unix.SIGKILL))
	}
	dir, deadline := t.TempDir(), time.Now().Add(time.Minute)
	owner := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	owner.Env = append(os.Environ(), variable+"="+dir)
	out, err := owner.CombinedOutput() // it also waits for the device, which shares the output
	if err == nil {
		t.Skip(ErrUnavailable)
	}
	sequence, before, _ := strings.Cut(string(out), " ")
	for {
		number, err := os.ReadFile(sequence)
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("the loop device was not cleared before the end of the stall: %v\n%s", err, out)
		}
		if string(number) != before {
			break
		}
		time.Sleep(10 * ms)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the directory holds %v: %v", left, err)
	}
}

// TCP between sites has the link's delay and is counted (H1).
func TestNetworkIntegration(t *testing.T) {
	n := NewNetwork(Link{Delay: Latency{Min: 20 * ms, Max: 25 * ms}})
	defer func() { check(t, n.Close()) }()
	add := func(site int) *Host {
		h, err := n.AddHost(site)
		check(t, err)
		return h
	}
	server, near, far := add(0), add(0), add(1)
	address, data := server.IP()+":80", noise(100_000)
	var listener net.Listener
	check(t, server.Do(func() (err error) {
		listener, err = net.Listen("tcp", address)
		return err
	}))
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			conn.Write(data)
			conn.Close()
		}
	}()
	fetch := func(from *Host) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		conn, err := from.Dial(ctx, address)
		if err != nil {
			return err
		}
		defer conn.Close()
		got, err := io.ReadAll(conn)
		if !bytes.Equal(got, data) {
			t.Error("the data has changed")
		}
		return err
	}

	check(t, fetch(near))
	if n.Bytes() != 0 {
		t.Errorf("%d bytes within a site were counted", n.Bytes())
	}
	takesAtLeast(t, 80*ms, func() error { return fetch(far) })
	if n.Bytes() < int64(len(data)) {
		t.Errorf("only %d bytes were counted", n.Bytes())
	}
}
