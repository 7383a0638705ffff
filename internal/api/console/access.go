package console

import (
	"mime"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"holdfast/internal/api/access"
)

// Who may use the console:
//
//	authentication   client certificates   who
//	on               required or not       a user, by password or certificate; a password needs TLS or the member's own machine
//	off              required              whoever has shown one
//	off              not required          browsers on the member's own machine, and whoever has shown one from the secret
//
// In the last row, a browser that the API refuses as anonymous gets at most the manual.
//
// A request comes from the member's own machine if the address that it has reached, the one that it
// comes from and the host that it names are all loopback ones, and no proxy has passed it on.

// checkRequest returns why a request is not served at all, whoever has sent it.
func (c *Console) checkRequest(r *http.Request) *httpError {
	if !c.hosts.IsOwnHost(r) {
		// DNS rebinding: the host name of a foreign page may resolve to this member. The browser then
		// treats both as one origin.
		return &httpError{http.StatusMisdirectedRequest, "This member does not know the host " + host(r) + " as its own. " +
			"Open the console under an address of the member, or name the host in --host-whitelist."}
	}
	safe := r.Method == http.MethodGet || r.Method == http.MethodHead
	if safe && isLinkTarget(r.URL.Path) {
		return c.checkAccess(r)
	}
	// CrossOriginProtection allows every GET. Other origins must not read either, nor open a
	// WebSocket, which begins as a GET. So the request is checked as a POST.
	asked := *r
	asked.Method = http.MethodPost
	if err := c.origin.Check(&asked); err != nil {
		return &httpError{http.StatusForbidden, "Only the console's own pages may ask for this: " + err.Error() + "."}
	}
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); !safe && kind != "application/json" {
		return &httpError{http.StatusUnsupportedMediaType, "The console takes only requests whose content type is application/json."}
	}
	return c.checkAccess(r)
}

// isLinkTarget reports whether links on other sites, such as a pager's, may lead to a path. That is safe for the first
// page and the manual, because they are fixed files without any of the cluster's data.
func isLinkTarget(name string) bool {
	return name == "/" || isManual(name)
}

func isManual(name string) bool { return strings.HasPrefix(path.Clean(name)+"/", manualPath) }

// checkAccess returns an error if this connection may not use the console, even with a password.
func (c *Console) checkAccess(r *http.Request) *httpError {
	switch {
	case c.config.Server.Access.Authenticating():
		if r.TLS != nil || isLocalRequest(r) {
			return nil
		}
		return &httpError{http.StatusForbidden, "Without TLS, the console takes passwords only from the member's own machine. " +
			"Open it at an https:// address, or through a tunnel: " + tunnelHint(r)}
	case hasVerifiedCert(r):
		return nil
	case c.config.Certificates:
		return &httpError{http.StatusForbidden, "This cluster asks its clients for certificates, and the browser has shown none. " +
			"Run \"holdfast console\", or import a client certificate into the browser and open the console at an https:// address."}
	case !isManual(r.URL.Path) && c.config.Server.Access.RefusesAnonymous(c.config.Gateway.WithPeer(r).Context()):
		return &httpError{http.StatusForbidden, "Run \"holdfast console\", because " +
			status.Convert(access.ErrAnonymous).Message() + "."}
	case isLocalRequest(r):
		return nil
	}
	return &httpError{http.StatusForbidden, "This cluster has neither users nor client certificates, " +
		"so the console is open only to browsers on the member's own machine. Use a tunnel: " + tunnelHint(r) +
		" Or create users and enable authentication."}
}

// tunnelHint returns how to reach the port of r from another machine.
func tunnelHint(r *http.Request) string {
	port := "2379"
	if at, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		if _, p, err := net.SplitHostPort(at.String()); err == nil {
			port = p
		}
	}
	return "ssh -L " + port + ":127.0.0.1:" + port + " " + host(r) + ", then open http://127.0.0.1:" + port + "/."
}

// host returns the host that a request names, without its port.
func host(r *http.Request) string {
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), "."))
}

// hasVerifiedCert reports whether the browser has shown a certificate that the member has verified.
func hasVerifiedCert(r *http.Request) bool { return r.TLS != nil && len(r.TLS.VerifiedChains) > 0 }

// certificateUser returns the user that the browser's certificate names, or nothing.
func (c *Console) certificateUser(r *http.Request) string {
	if r.TLS == nil {
		return ""
	}
	name, _ := c.config.Naming.User(r.TLS.VerifiedChains)
	return name
}

// proxyHeaders are the headers that proxies add to a forwarded request.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// isLocalRequest reports whether a request comes from a browser on the member's own machine.
func isLocalRequest(r *http.Request) bool {
	if slices.ContainsFunc(proxyHeaders, func(name string) bool { return r.Header.Get(name) != "" }) {
		return false
	}
	at, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && loopback(at.String()) && loopback(r.RemoteAddr) && (host(r) == "localhost" || isLoopback(host(r)))
}

func loopback(address string) bool {
	name, _, err := net.SplitHostPort(address)
	return err == nil && isLoopback(name)
}

func isLoopback(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && ip.Unmap().IsLoopback()
}
