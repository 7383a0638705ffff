package admin

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/signal"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/output"
	"holdfast/internal/feature/diagnose/doctor"
	"holdfast/internal/lib/tlsconf"
)

// consoleCommand returns the command "console". It runs a proxy on the loopback
// address that adds the client's certificate to a browser's requests for a
// member's web console.
func consoleCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "console",
		Short: "Print a link that opens the console in a browser",
		Long: "Without TLS, prints the address of the first endpoint that has a console.\n\n" +
			"With TLS, prints a link that works once, for a browser on this machine. Until Ctrl-C, the command\n" +
			"passes that browser's requests to the console, with the certificate of --secret-file or --cert.\n\n" +
			"For a browser on another machine, forward the port:\n\n" +
			"  ssh -t -L 2378:127.0.0.1:2378 HOST holdfast console --port=2378 --secret-file=/etc/holdfast/secret",
	}
	f := connect.NewProgram(c)
	port := c.Flags().Uint16("port", 0, "`port` on the loopback address; 0 means any free one")
	c.RunE = f.Action(func(cmd *cobra.Command, args []string, to *connect.Connector) error {
		if err := output.CheckSimpleOrJSON(f.Globals.WriteOut); err != nil {
			return cmdline.BadArguments("--write-out is %q, but console supports simple and json", f.Globals.WriteOut)
		}
		spec, timeout := to.Spec, to.Timeout
		hasFiles := spec.Secure.Cacert+spec.Secure.Cert != ""
		isTLS := func(endpoint string) bool { return strings.HasPrefix(endpoint, "https://") }
		if len(args) == 0 && !hasFiles && !slices.ContainsFunc(spec.Endpoints, isTLS) {
			return printPlainConsole(cmd, spec, timeout)
		}
		if len(args) > 0 || spec.Auth != nil || !hasFiles {
			return cmdline.BadArguments("console needs --secret-file, or --cacert, --cert and --key; " +
				"it takes no arguments or --user")
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		defer stop()
		transport := &http.Transport{DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return tlsconf.Dial(ctx, spec.Secure, address, timeout)
		}}
		defer transport.CloseIdleConnections()
		member, err := findConsole(ctx, transport, "https", spec, timeout)
		if err != nil {
			return err
		}
		listeners, err := listenAtLoopback(int(*port))
		if err != nil {
			return fmt.Errorf("%w; choose another --port", err)
		}
		proxy := newConsoleProxy(transport, member)
		server := &http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: time.Minute}
		defer server.Close()
		failed := make(chan error, len(listeners))
		for _, l := range listeners {
			go func() { failed <- server.Serve(l) }()
		}
		port := listeners[0].Addr().(*net.TCPAddr).Port
		link := fmt.Sprintf("http://%s:%d/?ticket=%s", proxy.host, port, proxy.ticket)
		err = output.Result(cmd, output.Object{"member": member, "url": link},
			"The console of %s is at this link, which works once. Ctrl-C ends the access.\n%s\n", member, link)
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case err := <-failed:
			return err
		}
	})
	return c
}

// printPlainConsole prints the address of a console without TLS. A browser reaches that without a proxy.
func printPlainConsole(cmd *cobra.Command, spec clientv3.ConfigSpec, timeout time.Duration) error {
	if cmd.Flags().Changed("port") {
		return cmdline.BadArguments("--port is for a console with TLS, which needs --secret-file, or --cacert, " +
			"--cert and --key")
	}
	member, err := findConsole(cmd.Context(), &http.Transport{DisableKeepAlives: true}, "http", spec, timeout)
	if err != nil {
		return err
	}
	link := "http://" + member + "/"
	return output.Result(cmd, output.Object{"member": member, "url": link}, "The console is at %s\n", link)
}

// findConsole returns the address of the first endpoint whose console admits this client.
func findConsole(ctx context.Context, transport http.RoundTripper, scheme string, spec clientv3.ConfigSpec,
	timeout time.Duration) (string, error) {
	var failed error
	answered := false
	for _, endpoint := range spec.Endpoints {
		address := strings.TrimSuffix(strings.TrimPrefix(endpoint, scheme+"://"), "/")
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+address+"/console/session", nil)
		if err != nil || strings.Contains(address, "/") {
			return "", cmdline.BadArguments("the endpoint %q must be host:port or an %s URL", endpoint, scheme)
		}
		answer, err := (&http.Client{Transport: transport, Timeout: timeout}).Do(request)
		if err == nil {
			answered = true
			text, _ := io.ReadAll(io.LimitReader(answer.Body, 500))
			_ = answer.Body.Close()
			if answer.StatusCode == http.StatusOK {
				return address, nil
			}
			err = fmt.Errorf("%s answers %s: %q", endpoint, answer.Status, text)
		}
		failed = errors.Join(failed, err)
	}
	if found, lasting := doctor.Connection(ctx, doctor.Options{Spec: spec, Timeout: timeout}); lasting {
		return "", errors.New(found.Sentence + "\n" + found.Advice)
	}
	if !answered {
		return "", errors.Join(errors.New(`no endpoint answers; "holdfast status" says more`), failed)
	}
	return "", errors.Join(errors.New("no endpoint has a console for this client; with --listen-console-urls, give "+
		"that URL as --endpoints"), failed)
}

// listenAtLoopback opens a port at 127.0.0.1, and at ::1 if the machine has it. Browsers try both for a name in
// localhost, so another user's program at the other address would receive the link.
func listenAtLoopback(port int) ([]net.Listener, error) {
	four, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port))
	if err != nil {
		return nil, err
	}
	six, err := net.Listen("tcp", "[::1]:"+strconv.Itoa(four.Addr().(*net.TCPAddr).Port))
	switch {
	case err == nil:
		return []net.Listener{four, six}, nil
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, errors.Join(err, four.Close())
	}
	return []net.Listener{four}, nil
}

// consoleProxy passes the requests of one browser to a member's console.
//
// The browser exchanges the ticket for a cookie, which keeps other users of the machine out. Browsers send cookies to
// every port of a host, so the host is a random name that no other local server can ask for. Requests for other hosts
// are refused, which defeats DNS rebinding, and so are requests from other origins.
type consoleProxy struct {
	host, ticket, cookie string
	used                 atomic.Bool // the ticket
	next                 http.Handler
}

const proxyCookie = "holdfast-console-proxy"

// newConsoleProxy returns a proxy to the web console at the address member, with a random host name, ticket
// and cookie. The member's cookies lose the prefix __Host- on their way to the browser, and get it back on
// the way to the member.
func newConsoleProxy(transport http.RoundTripper, member string) *consoleProxy {
	return &consoleProxy{host: strings.ToLower(rand.Text()) + ".localhost", ticket: rand.Text(), cookie: rand.Text(), next: &httputil.ReverseProxy{
		Transport: transport,
		ErrorLog:  log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "https", member, member
			r.Out.Header.Del("Origin") // it was checked, and is not the member's
			r.Out.Header.Del("Cookie")
			for _, c := range r.In.Cookies() {
				if c.Name != proxyCookie {
					r.Out.AddCookie(&http.Cookie{Name: "__Host-" + c.Name, Value: c.Value})
				}
			}
		},
		ModifyResponse: func(r *http.Response) error { // not every browser accepts the cookies of https over http
			cookies := r.Cookies()
			r.Header.Del("Set-Cookie")
			for _, c := range cookies {
				c.Name, c.Secure = strings.TrimPrefix(c.Name, "__Host-"), false
				r.Header.Add("Set-Cookie", c.String())
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, "The member does not answer: "+err.Error(), http.StatusBadGateway)
		},
	}}
}

// ServeHTTP exchanges the one-time ticket in the printed link for a cookie. It
// forwards requests for the console that have this cookie, and refuses those
// for another host name or from another origin.
func (p *consoleProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	same := func(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
	host, _, _ := strings.Cut(r.Host, ":")
	cookie, err := r.Cookie(proxyCookie)
	admitted := err == nil && same(cookie.Value, p.cookie)
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	firstPage := r.Method == http.MethodGet && r.URL.Path == "/"
	switch {
	case !same(host, p.host):
		http.Error(w, `Open the link that "holdfast console" has printed.`, http.StatusMisdirectedRequest)
	case firstPage && same(r.URL.Query().Get("ticket"), p.ticket) && (admitted || !p.used.Swap(true)):
		http.SetCookie(w, &http.Cookie{Name: proxyCookie, Value: p.cookie, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode})
		http.Redirect(w, r, "/", http.StatusSeeOther)
	case !admitted:
		http.Error(w, `The link works once, in one browser. Run "holdfast console" again.`, http.StatusForbidden)
	case origin != "" && origin != "http://"+r.Host, !firstPage && site != "" && site != "same-origin" && site != "none":
		http.Error(w, "Only the console's own pages may make this request.", http.StatusForbidden)
	case !firstPage && !strings.HasPrefix(path.Clean(r.URL.Path), "/console/"):
		http.NotFound(w, r)
	default:
		// The server would otherwise close the request's body when the response begins. The transport may read that
		// body once more after it has sent it, and would then break the connection in the middle of the response.
		_ = http.NewResponseController(w).EnableFullDuplex() // the servers of net/http all support it
		p.next.ServeHTTP(w, r)
	}
}
