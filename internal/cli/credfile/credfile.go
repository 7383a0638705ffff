// Package credfile reads and writes credentials files. Such a file has all that a client needs to reach a cluster: the
// addresses, a login and the CA. Its form is that of IBM Cloud's hosted etcd, so programs for that service can read it:
//
//	connection.grpc.hosts[].hostname, .port
//	connection.grpc.hosts[].observer                  true for a host that clients use only if no other answers
//	connection.grpc.scheme                            https, which is the default, or http
//	connection.grpc.authentication.username, .password
//	connection.grpc.certificate.certificate_base64    the CA, as base64 of its PEM
//	connection.grpc.certificate.name                  a file name for the CA; it is written and never read
//	tenant.prefix                                     only in Holdfast's files
//
// Only the hosts are required. All other fields of a file are ignored.
package credfile

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/cli/keyfile"
	"holdfast/internal/lib/lazy"
	"holdfast/internal/lib/tlsconf"
)

const (
	maxBytes = 1 << 20
	maxHosts = 100

	// hiddenPassword stands in the hosted service's files for a password that it does not show.
	hiddenPassword = "$PASSWORD"
)

// File is the content of a credentials file.
type File struct {
	Addresses []string // host:port; at least one
	Observers []string // host:port of members at other sites, which are not in Addresses
	TLS       bool
	CA        []byte // PEM; empty for the CAs of the operating system
	User      string // empty for no login
	Password  string // empty if the user must give it
	Prefix    string // of the tenant's keys; empty if it is unknown
}

// document is the JSON form of a File.
type document struct {
	Connection struct {
		GRPC struct {
			Hosts          []host `json:"hosts"`
			Scheme         string `json:"scheme"`
			Authentication struct {
				Username string `json:"username"`
				Password string `json:"password,omitempty"`
			} `json:"authentication"`
			Certificate struct {
				Base64 string `json:"certificate_base64"`
				Name   any    `json:"name"` // a string, unless another program has written it
			} `json:"certificate,omitzero"`
		} `json:"grpc"`
	} `json:"connection"`
	Tenant struct {
		Prefix string `json:"prefix"`
	} `json:"tenant,omitzero"`
}

type host struct {
	Hostname string          `json:"hostname"`
	Port     json.RawMessage `json:"port"` // a number, which people also put in quotes
	Observer bool            `json:"observer,omitempty"`
}

// Endpoints returns the URLs of the members, without the observers.
func (f *File) Endpoints() []string { return f.urls(f.Addresses) }

// ObserverEndpoints returns the URLs of the observers.
func (f *File) ObserverEndpoints() []string { return f.urls(f.Observers) }

// Hosts returns all addresses, the observers last.
func (f *File) Hosts() []string { return slices.Concat(f.Addresses, f.Observers) }

func (f *File) urls(addresses []string) (urls []string) {
	for _, address := range addresses {
		urls = append(urls, f.scheme()+"://"+address)
	}
	return urls
}

func (f *File) scheme() string {
	if f.TLS {
		return "https"
	}
	return "http"
}

// Encode returns the text of the file.
func (f *File) Encode() ([]byte, error) { return encode(f.document()) }

func encode(document any) ([]byte, error) {
	text, err := json.MarshalIndent(document, "", "  ")
	return append(text, '\n'), err
}

func (f *File) document() (d document) {
	grpc := &d.Connection.GRPC
	for i, address := range f.Hosts() {
		// An IPv6 address keeps its brackets, because python-etcd3 joins host and port with a colon.
		colon := strings.LastIndex(address, ":")
		isObserver := i >= len(f.Addresses)
		grpc.Hosts = append(grpc.Hosts, host{address[:colon], json.RawMessage(address[colon+1:]), isObserver})
	}
	grpc.Scheme = f.scheme()
	grpc.Authentication.Username, grpc.Authentication.Password = f.User, f.Password
	if len(f.CA) > 0 {
		// The name follows the content, so that a program does not take an older file of that name for this CA.
		sum := sha256.Sum256(f.CA)
		grpc.Certificate.Base64 = base64.StdEncoding.EncodeToString(f.CA)
		grpc.Certificate.Name = fmt.Sprintf("ca-%x.crt", sum[:6])
	}
	d.Tenant.Prefix = f.Prefix
	return d
}

// Read reads a file that any editor has saved. The error names the file, and never has its password.
func Read(path string) (*File, error) {
	text, err := keyfile.ReadText(path, maxBytes)
	var f *File
	if err == nil {
		f, err = parse(text)
	}
	if err != nil {
		return nil, fmt.Errorf("the credentials file %s: %w", path, err)
	}
	return f, nil
}

func parse(text []byte) (*File, error) {
	var d document
	if err := json.Unmarshal(text, &d); err != nil {
		return nil, explainJSON(text, err)
	}
	grpc := d.Connection.GRPC
	f := &File{User: grpc.Authentication.Username, Password: grpc.Authentication.Password, Prefix: d.Tenant.Prefix}
	if f.Password == hiddenPassword {
		f.Password = ""
	}
	if f.User == "" && f.Password != "" {
		return nil, errors.New("connection.grpc.authentication has a password, but no username")
	}
	if n := len(grpc.Hosts); n == 0 || n > maxHosts {
		return nil, fmt.Errorf("connection.grpc.hosts must list 1 to %d hosts, and has %d", maxHosts, n)
	}
	for i, h := range grpc.Hosts {
		address, err := h.address()
		if err != nil {
			return nil, fmt.Errorf("connection.grpc.hosts[%d].%w", i, err)
		}
		if h.Observer {
			f.Observers = append(f.Observers, address)
		} else {
			f.Addresses = append(f.Addresses, address)
		}
	}
	if len(f.Addresses) == 0 { // somebody has removed the hosts of a lost site
		f.Addresses, f.Observers = f.Observers, nil
	}
	var err error
	if f.CA, err = decodeCA(grpc.Certificate.Base64); err != nil {
		return nil, fmt.Errorf("connection.grpc.certificate.certificate_base64: %w", err)
	}
	// Without a scheme the connection has TLS, so that no guess sends a password as plain text.
	f.TLS = grpc.Scheme != "http"
	switch {
	case f.TLS && grpc.Scheme != "https" && grpc.Scheme != "":
		return nil, fmt.Errorf("connection.grpc.scheme is %q, but must be https or http", grpc.Scheme)
	case !f.TLS && f.CA != nil:
		return nil, errors.New("connection.grpc has a certificate, but its scheme is http: remove one of them")
	}
	return f, nil
}

// explainJSON says where text is not the expected JSON. It quotes nothing, because the place may be in the password.
func explainJSON(text []byte, err error) error {
	if len(bytes.TrimSpace(text)) == 0 {
		return errors.New("it is empty")
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		line := 1 + bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n"))
		return fmt.Errorf("line %d is not JSON: the file must hold one whole object, with straight double quotes, "+
			"no comments and no comma before a closing bracket", line)
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && wrong.Field != "" {
		kind, _, _ := strings.Cut(wrong.Value, " ")
		return fmt.Errorf("%s cannot be a JSON %s", wrong.Field, kind)
	}
	return errors.New("it must hold one JSON object, with the field connection")
}

var hostName = lazy.Regexp(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,253}$`)

// address returns host:port. The error begins with the name of the field.
func (h host) address() (string, error) {
	name := strings.TrimSpace(h.Hostname)
	if ip, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(name, "["), "]")); err == nil {
		name = ip.String()
	} else if !hostName().MatchString(name) {
		return "", errors.New("hostname must be a host name or an IP address, without a scheme or a port")
	}
	port, err := strconv.ParseUint(strings.Trim(string(h.Port), `" `), 10, 16)
	if err != nil || port == 0 {
		return "", errors.New("port must be a number from 1 to 65535")
	}
	return net.JoinHostPort(name, strconv.FormatUint(port, 10)), nil
}

// decodeCA returns the certificates in encoded as PEM, or nil for an empty text. Mail programs wrap long lines, and
// some tools drop the padding.
func decodeCA(encoded string) ([]byte, error) {
	encoded = strings.TrimRight(strings.Join(strings.Fields(encoded), ""), "=")
	if encoded == "" {
		return nil, nil
	}
	content, err := base64.RawStdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, errors.New("it is not base64; it must be the whole output of \"base64 ca.crt\"")
	}
	return tlsconf.OnlyCertificates(content)
}
