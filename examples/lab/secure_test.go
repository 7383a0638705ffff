package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"holdfast/internal/cli/credfile"
	"holdfast/internal/testkit/servertest"
)

// TestLabClientCertificatesIntegration tells the story to a server that asks for certificates, and one who has none, or
// does not know the signer, hears nothing.
func TestLabClientCertificatesIntegration(t *testing.T) {
	t.Parallel()
	c := newCertificates(t)
	s := startSecure(t, c, "--client-cert-auth", "--trusted-ca-file", c.cacert)
	tellEverywhere(t, "--endpoint", s.address, "--cacert", c.cacert, "--cert", c.cert, "--key", c.key)
	turnedAway(t, "--endpoint", s.address, "--cacert", c.cacert)
	turnedAway(t, "--endpoint", s.address, "--cacert", newCertificates(t).cacert, "--cert", c.cert, "--key", c.key)
}

// TestLabUsersIntegration tells the story as a user with a password whose role reaches just the lab's keys, through TLS; with a wrong password,
// or as nobody, one hears nothing.
func TestLabUsersIntegration(t *testing.T) {
	t.Parallel()
	c := newCertificates(t)
	s := startSecure(t, c)
	enableUsers(t, s, "/")
	with := []string{"--endpoint", s.address, "--cacert", c.cacert}
	tellEverywhere(t, append(with, "--user", "student", "--password", "swordfish")...)
	for language, tell := range languages {
		got := tell(t, append(with, "--user", "student", "--password", "herring")...)
		const want = "The login failed: the password of student is wrong, or there is no such user.\n"
		if got.code != 1 || got.stderr != want {
			t.Errorf("%s, with a wrong password: %+v", language, got)
		}
	}
	turnedAway(t, with...)
}

// TestLabCredentialsIntegration runs the lab from a credentials file, as a user who may use only a prefix, while
// another client writes. The file is saved as on Windows.
func TestLabCredentialsIntegration(t *testing.T) {
	t.Parallel()
	c := newCertificates(t)
	s := startSecure(t, c)
	enableUsers(t, s, "/student/")
	ca, err := os.ReadFile(c.cacert)
	if err != nil {
		t.Fatal(err)
	}
	file := credfile.File{Addresses: []string{s.address}, TLS: true, CA: ca, User: "student", Password: "swordfish",
		Prefix: "/student/"}
	text, err := file.Encode()
	if err != nil {
		t.Fatal(err)
	}
	text = append([]byte("\ufeff"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...)
	with := "--credentials=" + servertest.WriteFile(t, t.TempDir(), "student.json", text)
	neighbour, err := clientv3.New(clientv3.Config{Endpoints: []string{s.address}, TLS: s.tls, Logger: zap.NewNop(),
		Username: "root", Password: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer neighbour.Close()
	go func() {
		for range time.Tick(5 * time.Millisecond) {
			if _, err := neighbour.Put(t.Context(), "/neighbour", ""); err != nil {
				return
			}
		}
	}()
	tellEverywhere(t, with)

	empty := "--credentials=" + servertest.WriteFile(t, t.TempDir(), "empty.json", []byte("{}"))
	for language, tell := range languages {
		if got := tell(t, with, "--prefix=/other/"); got.code != 1 || !strings.Contains(got.stderr, "with --prefix") {
			t.Errorf("%s, with another prefix: %+v", language, got)
		}
		if got := tell(t, empty); got.code != 2 || !strings.Contains(got.stderr, "it lacks the field") {
			t.Errorf("%s, with an empty file: %+v", language, got)
		}
	}
}

// turnedAway holds that the story cannot be told with these options.
func turnedAway(t *testing.T, args ...string) {
	t.Helper()
	for language, tell := range languages {
		t.Run("turned away in "+language, func(t *testing.T) {
			t.Parallel() // it waits for its timeout
			if got := tell(t, args...); got.code != 1 || !strings.Contains(got.stderr, "failed: ") {
				t.Errorf("with %q it ended with %d: %s", args, got.code, got.stderr)
			}
		})
	}
}

// enableUsers makes root and a student, whose role reaches a prefix, and switches authentication on.
func enableUsers(t *testing.T, s secure, prefix string) {
	t.Helper()
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{s.address}, TLS: s.tls, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer etcd.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(etcd.RoleAdd(ctx, "root"))
	must(etcd.UserAdd(ctx, "root", "secret"))
	must(etcd.UserGrantRole(ctx, "root", "root"))
	must(etcd.RoleAdd(ctx, "lab"))
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	must(etcd.RoleGrantPermission(ctx, "lab", prefix, clientv3.GetPrefixRangeEnd(prefix), readWrite))
	must(etcd.UserAdd(ctx, "student", "swordfish"))
	must(etcd.UserGrantRole(ctx, "student", "lab"))
	must(etcd.AuthEnable(ctx))
}

// A secure server serves clients through TLS.
type secure struct {
	address string      // host and port
	tls     *tls.Config // of a client with a certificate
}

func startSecure(t *testing.T, c certificates, flags ...string) secure {
	t.Helper()
	flags = append(flags, "--cert-file", c.memberCert, "--key-file", c.memberKey)
	return secure{strings.TrimPrefix(servertest.StartTLS(t, c.client, flags...).Endpoint(), "https://"), c.client}
}

// certificates are what a member and its client need of one authority, in files.
type certificates struct {
	cacert                string
	memberCert, memberKey string
	cert, key             string
	client                *tls.Config // what a client makes of them
}

func newCertificates(t *testing.T) certificates {
	t.Helper()
	dir, authority := t.TempDir(), servertest.NewAuthority(t)
	c := certificates{cacert: servertest.WriteFile(t, dir, "ca.crt", authority.PEM)}
	c.memberCert, c.memberKey = authority.Issue(servertest.Leaf{Name: "member", Hosts: []string{"127.0.0.1"}}).Write(t, dir, "member")
	client := authority.Issue(servertest.Leaf{Name: "client"})
	c.cert, c.key = client.Write(t, dir, "client")
	c.client = authority.Client(client)
	return c
}
