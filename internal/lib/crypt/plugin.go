package crypt

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	kms "k8s.io/kms/apis/v2"

	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/throttle"
)

const (
	// pluginTimeout bounds one call to a plugin.
	pluginTimeout = 10 * time.Second
	// firstPause is the wait after a throttled call. It doubles each time, until pluginTimeout is over.
	firstPause = 100 * time.Millisecond
	// statusAge is how long the answer about a plugin's current key is used. Many plugins ask their KMS for each one,
	// which costs money and quota. This and PluginRetryInterval are the pace of kube-apiserver.
	statusAge = time.Minute
	// PluginRetryInterval is how long a plugin that has failed is left alone.
	PluginRetryInterval = 10 * time.Second
	// recentStatusAge replaces statusAge while an operator asks.
	recentStatusAge = 5 * time.Second
	// maxPluginAnswer bounds an answer. The API allows 1 KiB each for the text and the key id, and 32 KiB of annotations.
	maxPluginAnswer = 40 << 10
)

// plugin is a client of a Kubernetes KMS v2 plugin.
type plugin struct {
	address string // as the user wrote it
	conn    *grpc.ClientConn
	client  kms.KeyManagementServiceClient

	asking singleflight.Group // has the call of Status that is under way

	mu      sync.Mutex
	keyID   string    // the plugin's id of its current key
	failure error     // of the last call of Status
	checked time.Time // when that call ended; zero if it did not reach the plugin
}

// IsPlugin reports whether a value of --encryption-key is the address of a plugin and not a file.
func IsPlugin(source string) bool { return strings.HasPrefix(source, "unix:") }

// newPlugin returns a client of the KMS plugin at a unix:// address, without connecting yet. As for kube-apiserver,
// unix:///@name is a socket in Linux's abstract namespace.
func newPlugin(address string) (*plugin, error) {
	path, ok := strings.CutPrefix(address, "unix://")
	if !ok || !strings.HasPrefix(path, "/") || len(path) < 2 {
		return nil, fmt.Errorf("the address of a KMS plugin must have the form unix:///path/of/socket, but is %q", address)
	}
	if strings.HasPrefix(path, "/@") {
		path = path[1:]
	}
	conn, err := grpc.NewClient("passthrough:///localhost",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 2, MaxDelay: time.Second},
			MinConnectTimeout: pluginTimeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxPluginAnswer)))
	if err != nil {
		return nil, fmt.Errorf("make a client for the KMS plugin at %s: %w", address, err)
	}
	p := &plugin{address: address, conn: conn, client: kms.NewKeyManagementServiceClient(conn)}
	p.failure = p.unavailable("it has not answered yet")
	return p, nil
}

// current returns the id of the key that the plugin encrypts with. The answer may be maxAge old. If ctx ends before a
// slow plugin has answered, its last answer counts, and the call goes on for the next caller.
func (p *plugin) current(ctx context.Context, maxAge time.Duration) (MasterID, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failure != nil {
		maxAge = PluginRetryInterval
	}
	if time.Since(p.checked) > maxAge {
		p.mu.Unlock()
		select {
		case <-p.asking.DoChan("", func() (any, error) { return p.status(context.WithoutCancel(ctx)) }):
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
	return idOf(pluginPrefix, []byte(p.keyID)), p.failure
}

// status asks the plugin for its health and the id of its key. Every error is ErrUnavailable.
func (p *plugin) status(ctx context.Context) (keyID string, err error) {
	ctx, cancel := context.WithTimeout(ctx, pluginTimeout)
	defer cancel()
	var reached peer.Peer
	answer, err := p.client.Status(ctx, &kms.StatusRequest{}, grpc.Peer(&reached))
	switch {
	case status.Code(err) == codes.Unimplemented:
		err = p.unavailable("it does not speak version 2 of the KMS API")
	case err != nil:
		err = p.unavailable("%.300q", status.Convert(err).Message())
	case answer.Version != "v2" && answer.Version != "v2beta1":
		err = p.unavailable("it speaks version %.20q of the KMS API, not v2", answer.Version)
	case answer.Healthz != "ok":
		err = p.unavailable("it reports its health as %.300q", answer.Healthz)
	case answer.KeyId == "":
		err = p.unavailable("it names no key")
	default:
		keyID = answer.KeyId
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keyID, p.failure, p.checked = keyID, err, time.Now()
	if reached.Addr == nil {
		p.checked = time.Time{} // to look for a plugin that is not running costs its KMS nothing
	}
	return keyID, err
}

func (p *plugin) unavailable(format string, args ...any) error {
	return fmt.Errorf("%w at %s: %s", ErrUnavailable, p.address, fmt.Sprintf(format, args...))
}

// wrap has the KMS plugin encrypt a data key, and checks that it decrypts it again. id is the master key that the
// plugin last reported; it may have rotated since. Every error is ErrUnavailable.
func (p *plugin) wrap(ctx context.Context, key *DataKey, id MasterID) (Wrapping, error) {
	call, cancel := context.WithTimeout(ctx, pluginTimeout)
	defer cancel()
	answer, err := p.client.Encrypt(call, &kms.EncryptRequest{Plaintext: key.secret[:], Uid: rand.Text()})
	if err != nil {
		return Wrapping{}, p.unavailable("it does not encrypt: %.300q", status.Convert(err).Message())
	}
	w := Wrapping{DataKey: key.id, Master: idOf(pluginPrefix, []byte(answer.KeyId)), Sealed: answer.Ciphertext, PluginKey: answer.KeyId, Annotations: answer.Annotations}
	if w.Master != id {
		// The key has changed since the last status, or the plugin contradicts itself.
		keyID, err := p.status(ctx)
		if err != nil {
			return Wrapping{}, err
		}
		if keyID != answer.KeyId {
			return Wrapping{}, p.unavailable("its status names the key %.200q, but it encrypts with %.200q", keyID, answer.KeyId)
		}
	}
	if _, err := p.unwrap(ctx, w); errors.Is(err, ErrUnavailable) { // K3
		return Wrapping{}, err
	} else if err != nil {
		return Wrapping{}, p.unavailable("it does not decrypt what it has just encrypted: %v", err)
	}
	return w, nil
}

// throttled matches how the services of Amazon, Google and Microsoft, and Vault, say that they get too many requests.
var throttled = lazy.Regexp(`(?i)throttl|rate exceeded|rate.?limit|too many requests|quota|\b429\b`)

// unwrap decrypts w. An error is ErrUnavailable unless the plugin is healthy, has another key, and refuses. It tries again
// for some seconds while the KMS throttles.
func (p *plugin) unwrap(ctx context.Context, w Wrapping) (*DataKey, error) {
	ctx, cancel := context.WithTimeout(ctx, pluginTimeout)
	defer cancel()
	for pause := firstPause; ; pause *= 2 {
		answer, err := p.client.Decrypt(ctx, &kms.DecryptRequest{Ciphertext: w.Sealed, Uid: rand.Text(), KeyId: w.PluginKey, Annotations: w.Annotations})
		code, message := status.Code(err), status.Convert(err).Message()
		switch {
		case code == codes.OK:
			if key := w.check(answer.Plaintext); key != nil {
				return key, nil
			}
			return nil, fmt.Errorf("the plugin at %s returns a different key than the one that it was given", p.address)
		case code == codes.ResourceExhausted, throttled().MatchString(message):
			if throttle.Sleep(ctx, pause) {
				continue
			}
			fallthrough
		case code == codes.Unavailable, code == codes.DeadlineExceeded, code == codes.Canceled, code == codes.Aborted:
			return nil, p.unavailable("%.300q", message)
		}
		// Most plugins use one code both for an unknown key and for a KMS that is down.
		switch keyID, err := p.status(ctx); {
		case err != nil:
			return nil, err
		case keyID == w.PluginKey:
			return nil, p.unavailable("it has the right key, but does not decrypt: %.300q", message)
		}
		return nil, fmt.Errorf("the plugin at %s answers %.300q", p.address, message)
	}
}
