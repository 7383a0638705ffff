// Package crypttest has key files and a KMS v2 plugin for tests.
package crypttest

import (
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	kms "k8s.io/kms/apis/v2"

	"holdfast/internal/lib/crypt"
)

// KeyFile returns the path of a new file with keys, or with a new master key if there are none.
func KeyFile(t testing.TB, keys ...crypt.FileKey) string {
	t.Helper()
	if len(keys) == 0 {
		keys = append(keys, crypt.NewMasterKey())
	}
	path := filepath.Join(t.TempDir(), "master.key")
	WriteKeys(t, path, keys...)
	return path
}

// WriteKeys replaces the file at path atomically by one with keys, the newest first.
func WriteKeys(t testing.TB, path string, keys ...crypt.FileKey) {
	t.Helper()
	var text strings.Builder
	for _, k := range keys {
		text.WriteString(k.Line())
	}
	if err := errors.Join(os.WriteFile(path+".new", []byte(text.String()), 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
}

// Keyring opens a keyring on sources, or on a new key file if there are none. It is closed when the test ends.
func Keyring(t testing.TB, sources ...string) *crypt.Keyring {
	t.Helper()
	if len(sources) == 0 {
		sources = append(sources, KeyFile(t))
	}
	ring, err := crypt.Open(sources, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ring.Close)
	return ring
}

// Plugin is a KMS v2 plugin on a unix socket. It decrypts with all keys that it has had.
type Plugin struct {
	kms.UnimplementedKeyManagementServiceServer

	// Address is the value for --encryption-key.
	Address string

	t      testing.TB
	server *grpc.Server

	mu      sync.Mutex
	keys    map[string]cipher.AEAD
	current string
	before  func(context.Context) error
}

// StartPlugin starts a plugin with one key. It stops when the test ends.
func StartPlugin(t testing.TB) *Plugin {
	t.Helper()
	dir, err := os.MkdirTemp("", "kms") // the path of t.TempDir can be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	p := &Plugin{Address: "unix://" + filepath.Join(dir, "kms.sock"), t: t, keys: map[string]cipher.AEAD{}}
	t.Cleanup(func() {
		p.Stop()
		os.RemoveAll(dir)
	})
	p.Rotate()
	p.Start()
	return p
}

// Start serves again after Stop.
func (p *Plugin) Start() {
	p.t.Helper()
	l, err := net.Listen("unix", strings.TrimPrefix(p.Address, "unix://"))
	if err != nil {
		p.t.Fatal(err)
	}
	p.server = grpc.NewServer()
	kms.RegisterKeyManagementServiceServer(p.server, p)
	go p.server.Serve(l)
}

// Stop closes the socket and all connections.
func (p *Plugin) Stop() {
	if p.server != nil {
		p.server.Stop()
		os.Remove(strings.TrimPrefix(p.Address, "unix://")) // Serve may not have taken over the listener yet
	}
}

// Rotate makes a new key the current one. A keyring notices that within a minute.
func (p *Plugin) Rotate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := crypt.NewDataKey()
	p.current = "keys/" + key.ID().String()
	p.keys[p.current] = key.AEAD("test plugin", nil)
}

// Before sets a function that runs before each call. It can delay the call, or fail it with an error.
func (p *Plugin) Before(f func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.before = f
}

// begin starts a call of the KMS API: it runs the test's Before function, and returns the id and the cipher of the key
// with that id, or of the current key for the empty id.
func (p *Plugin) begin(ctx context.Context, id string) (string, cipher.AEAD, error) {
	p.mu.Lock()
	if id == "" {
		id = p.current
	}
	key, before := p.keys[id], p.before
	p.mu.Unlock()
	if before != nil {
		if err := before(ctx); err != nil {
			return "", nil, err
		}
	}
	if key == nil {
		return "", nil, fmt.Errorf("no key %q", id)
	}
	return id, key, nil
}

// Status implements the KMS API.
func (p *Plugin) Status(ctx context.Context, _ *kms.StatusRequest) (*kms.StatusResponse, error) {
	id, _, err := p.begin(ctx, "")
	return &kms.StatusResponse{Version: "v2", Healthz: "ok", KeyId: id}, err
}

// annotation is the name of an annotation that Decrypt needs back.
const annotation = "request.kms.example.com"

// Encrypt implements the KMS API.
func (p *Plugin) Encrypt(ctx context.Context, r *kms.EncryptRequest) (*kms.EncryptResponse, error) {
	id, key, err := p.begin(ctx, "")
	if err != nil {
		return nil, err
	}
	uid := []byte(r.Uid)
	return &kms.EncryptResponse{Ciphertext: key.Seal(nil, nil, r.Plaintext, uid), KeyId: id, Annotations: map[string][]byte{annotation: uid}}, nil
}

// Decrypt implements the KMS API.
func (p *Plugin) Decrypt(ctx context.Context, r *kms.DecryptRequest) (*kms.DecryptResponse, error) {
	_, key, err := p.begin(ctx, r.KeyId)
	if err != nil {
		return nil, err
	}
	plain, err := key.Open(nil, nil, r.Ciphertext, r.Annotations[annotation])
	return &kms.DecryptResponse{Plaintext: plain}, err
}
