package config

import (
	"errors"
	"strings"
	"testing"
)

// Each mistake is accepted by Parse, because a member with data must start, and keeps a cluster from being founded.
func TestCheckFounding(t *testing.T) {
	const (
		clientTLS = "--cert-file=c --key-file=k --listen-client-urls=https://127.0.0.1:1 " +
			"--advertise-client-urls=https://127.0.0.1:1 "
		plain   = "--listen-client-urls=http://0.0.0.0:1 --advertise-client-urls=http://localhost:1"
		peerTLS = "--peer-cert-file=c --peer-key-file=k --listen-peer-urls=https://127.0.0.1:2 "
	)
	for _, test := range []struct{ flags, environment, file, says string }{
		{"--secret-file=s", "", "name: a", "--secret-file is ignored"},
		{"", "HOLDFAST_SECRET_FILE=s", "name: a", "HOLDFAST_SECRET_FILE is ignored"},
		{"", "HOLDFAST_ENCRYPTION_KEY=k", "secret-file: s", "set encryption-key there"},
		{"--recovery-key=r", "", "encryption-key: k", "set recovery-key there"},
		{"--secret-file=s", "", "secret-file: other", ""},
		{"", "", "secret_file: s", "rename it to secret-file,"},
		{"", "", "encryption-key-file: k", "rename it to encryption-key,"},
		{"", "", "secret-file: s\nsecret_file: s\ncolour: red", ""},
		{"", "", "---\nname: a\n---\nsecret-file: s", "line 4 of the file f is ignored"},
		{"", "", "name: a\n---\n- b\n---\nencryption-key: k", "without --encryption-key"},
		{"", "", "secret-file: s\n---\nsecret-file: other\n---\n# recovery-key: r\n---\n---\n[", ""},
		{"", "", "name: a\n---\nname: b\nname: c\nencryption-key: k", "without --encryption-key"},
		{"", "", "name: a\n---\nsecret-file: s\nname b", "without --secret-file"},
		{"", "", "name: a\n---\n[\n---\nsecret-file: s", "without --secret-file"},
		{"", "", "name: a\n---\nencryption_key: k", "line 3 of the file f is ignored"},
		{"", "", "name: a\r\n---\r\n--encryption-key=k", "line 3 of the file f is ignored"},
		{"", "", "name: a\n---\nsecurity:\n  - secret-file: s", "line 4 of the file f is ignored"},
		{"", "", "---\n---\nsecret-file: s", "line 3 of the file f is ignored"},
		{"", "", "# a\n---\nsecret-file:\ndata-dir: /run/secrets\n---\nname: b\n  # no secret", ""},
		{"", "", "name: a\n---\n{name: 'x #y', secret-file: s}", "line 3 of the file f is ignored"},
		{"--secret-file= --name=b", "ETCD_KEY_FILE=k", "name: a", ""},

		{"", "HOLDFAST_ENCRYPTION_KEY_FILE=k", "", "rename it to HOLDFAST_ENCRYPTION_KEY,"},
		{"", "HOLDFAST_ENCRYPTION_KEY_FILE=k", "name: a", "without --encryption-key"},
		{"", "HOLDFAST_ENCRYPTION_KEYS=k", "", "without --encryption-key"},
		{"", "HOLDFAST_ENCRYPT_KEY_PATH=k", "", "without --encryption-key"},
		{"", "HOLDFAST_RECOVERY_KEY_FILE=k", "", "without --recovery-key"},
		{"", "HOLDFAST_SECRET=s", "", "rename it to HOLDFAST_SECRET_FILE,"},
		{"", "HOLDFAST_SECRETFILE=s", "", "without --secret-file"},
		{"", "HOLDFAST_SECERT_FILE=s", "", "without --secret-file"},
		{"", "HOLDFAST_secret_file=s", "", "without --secret-file"},
		{"", "HOLDFAST_CLUSTER_SECRET_PATH=s", "", "without --secret-file"},
		{"--secret-file=s", "HOLDFAST_SECRET=s", "", ""},
		{"", "HOLDFAST_SECRET= HOLDFASTCTL_SECRET_FILE=s ETCD_SECRET=s ETCD_SECRET_NAME=n", "", ""},
		{"", "ETCD_SECRET_FILE=s", "name: a", "rename it to HOLDFAST_SECRET_FILE,"},
		{"", "ETCD_ENCRYPTION_KEY=k", "", "rename it to HOLDFAST_ENCRYPTION_KEY,"},
		{"", "ETCD_ENCRYPTION_KEY_FILE=k", "", "rename it to HOLDFAST_ENCRYPTION_KEY,"},
		{"", "HOLDFAST_S3_SECRET_KEY=s HOLDFAST_RELEASED=b HOLDFAST_CERT_FILES=c HOLDFAST_ENCRYPT_DATA_DIR=true", "", ""},
		{"", "HOLDFAST_SECRET_PORT=tcp://10.0.0.1:80", "", ""},

		{"--data-dir=/data/member", "ETCD_DATA_DIR=/v", "", "--data-dir=/data/member overrides ETCD_DATA_DIR=/v"},
		{"--data-dir=/data/member", "HOLDFAST_DATA_DIR=/v", "", "overrides HOLDFAST_DATA_DIR=/v"},
		{"--data-dir=/data/member", "HOLDFAST_DATA_DIR=/data/member/ ETCD_DATA_DIR=/v", "", ""},
		{"--name=a", "ETCD_NAME=b ETCD_DATA_DIR=/v", "", ""},
		{plain, "ETCD_LISTEN_CLIENT_URLS=https://0.0.0.0:1", "", "overrides ETCD_LISTEN_CLIENT_URLS"},
		{plain, "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2", "", ""},
		{plain, "ETCD_ADVERTISE_CLIENT_URLS=https://a:1", "", "overrides ETCD_ADVERTISE_CLIENT_URLS"},
		{plain, "ETCD_ADVERTISE_CLIENT_URLS=http://a:1", "", ""},

		{clientTLS + "--client-cert-auth", "", "", "set --trusted-ca-file"},
		{peerTLS + "--peer-client-cert-auth", "", "", "set --peer-trusted-ca-file"},
		{clientTLS + "--client-cert-auth --trusted-ca-file=ca", "", "", ""},
		{clientTLS + "--client-cert-auth --secret-file=s", "", "", ""},
		{peerTLS + "--peer-client-cert-auth --peer-trusted-ca-file=ca", "", "", ""},
		{"--client-cert-auth --peer-client-cert-auth", "", "", ""}, // no port has TLS
	} {
		args := strings.Fields(test.flags)
		if test.file != "" {
			args = append(args, "--config-file=f")
		}
		read := func(string) ([]byte, error) { return []byte(test.file), nil }
		c, _, err := Parse(etcdProgram, args, strings.Fields(test.environment), read)
		if err != nil {
			t.Errorf("%+v: %v", test, err)
			continue
		}
		err = c.CheckFounding()
		if (err == nil) != (test.says == "") ||
			err != nil && (!errors.Is(err, ErrValue) || !strings.Contains(err.Error(), test.says)) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
