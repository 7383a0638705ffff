package jsonapi

import (
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
)

// Origins decides which web pages may call the member, so that a foreign page cannot use a browser's access.
type Origins struct {
	allowed map[string]bool
	hosts   map[string]bool // the member's names and addresses, without ports
}

// NewOrigins allows pages from the origins in list, such as https://example.com; "*" allows all. Pages of the member's
// own origin are allowed if its host is in hosts, or is the host of an origin in list. Hosts have no ports.
func NewOrigins(list, hosts []string) *Origins {
	o := &Origins{map[string]bool{}, map[string]bool{}}
	for _, origin := range list {
		o.allowed[strings.TrimSuffix(origin, "/")] = true
		if u, err := url.Parse(origin); err == nil {
			o.hosts[strings.ToLower(u.Hostname())] = true
		}
	}
	for _, host := range hosts {
		o.hosts[strings.ToLower(host)] = true
	}
	return o
}

// Wrap returns a handler that answers the preflight requests (OPTIONS) of browsers. It passes a request to h if it has
// no Origin header or an allowed one, or is a program's WebSocket.
// At a host of the member's, it also passes requests of the member's own pages, and
// requests that change nothing. It refuses all others.
func (o *Origins) Wrap(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origin := r.Header.Get("Origin")
		// A browser presents the user's certificate for any page, so the certificate says nothing
		// about the page. Therefore "*" does not allow a request with a certificate.
		certified := r.TLS != nil && len(r.TLS.PeerCertificates) > 0
		allowed := o.allowed[origin] || o.allowed["*"] && !certified
		if allowed && origin != "" {
			h := w.Header()
			h.Add("Vary", "Origin")
			h.Set("Access-Control-Allow-Origin", origin)
			h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			h.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
		}
		switch {
		case r.Method == http.MethodOptions:
			w.WriteHeader(http.StatusOK)
		case origin == "" || allowed || isProgramsWebSocket(r, origin):
			h.ServeHTTP(w, r)
		case origin == "null" && (!o.IsOwnHost(r) || !isReadOnly(r)): // allowing it would allow all pages
			writeErrorBody(w, http.StatusForbidden, codes.PermissionDenied, "a page without an origin, such as a file "+
				"or a sandboxed frame, may not call this member, because any site can make such a page")
		case !o.IsOwnHost(r):
			writeErrorBody(w, http.StatusForbidden, codes.PermissionDenied,
				"a page from "+origin+" may not call this member by the host "+strconv.Quote(r.Host)+", which is not one of the member's own hosts: "+
					"start it with --cors="+origin+" to allow that, or name all its hosts with --host-whitelist")
		case isSameOrigin(r, origin) || isReadOnly(r):
			h.ServeHTTP(w, r)
		default:
			writeErrorBody(w, http.StatusForbidden, codes.PermissionDenied,
				"a page from "+origin+" may not call this member: start it with --cors="+origin+" to allow that")
		}
	})
}

// IsOwnHost reports whether a request names a host of this member. The host name of a foreign page may
// have been pointed at this member after the page was loaded (DNS rebinding). The browser then
// takes the member for a part of that page.
func (o *Origins) IsOwnHost(r *http.Request) bool {
	host := (&url.URL{Host: r.Host}).Hostname()
	if o.allowed["*"] || o.hosts["*"] || o.hosts[strings.ToLower(strings.TrimSuffix(host, "."))] {
		return true
	}
	// A member that listens on all addresses also has the address that the client has reached.
	at, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	ip := net.ParseIP(host)
	return ok && ip != nil && ip.Equal(at.IP)
}

// isReadOnly reports whether a request changes nothing. The browser hides the answer from the page unless the origin is
// allowed. A WebSocket begins with a GET, but browsers do not protect its messages.
func isReadOnly(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && !isUpgrade(r)
}

// isSameOrigin reports whether a request comes from a page of this member.
func isSameOrigin(r *http.Request, origin string) bool {
	u, err := url.Parse(origin)
	if err != nil || u.Host == "" {
		return false
	}
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	return u.Scheme == scheme && strings.EqualFold(u.Host, r.Host)
}

// isProgramsWebSocket reports whether a request is the WebSocket of a program that names the URL which it has dialled
// as its Origin, as Python's websocket-client does. Behind a load balancer, the member does not know that host, so the
// request looks like DNS rebinding. But every browser has "Mozilla/" in its User-Agent, and a page can neither change
// the headers of a WebSocket nor put Upgrade into another request.
func isProgramsWebSocket(r *http.Request, origin string) bool {
	u, err := url.Parse(origin)
	namesOwnURL := err == nil && u.Host != "" && strings.EqualFold(u.Host, r.Host)
	return namesOwnURL && isUpgrade(r) && !strings.Contains(r.UserAgent(), "Mozilla/")
}
