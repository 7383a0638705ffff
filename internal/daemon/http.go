package daemon

import (
	"fmt"
	"strings"

	"holdfast/internal/api/console"
	"holdfast/internal/api/jsonapi"
	"holdfast/internal/api/ports"
)

// addHTTPHandlers adds the JSON gateway and the console to the server.
func (m *Member) addHTTPHandlers() error {
	c := &m.config
	if !c.EnableGRPCGateway && c.BrowserConsole == "off" {
		return nil
	}
	conn := m.tracing.calls(m.server.Local())
	g, err := jsonapi.New(jsonapi.Config{
		Conn:            conn,
		MaxRequestBytes: int(c.MaxRequestBytes),
		Claim:           m.server.Claim,
		ReserveChunk:    m.server.ReserveChunk,
		Address:         ports.ClientAddress,
		TakeWebSocket:   m.server.Ports.WebSockets.Acquire,
	})
	if err != nil {
		return fmt.Errorf("make the JSON gateway: %w", err)
	}
	if c.EnableGRPCGateway {
		handler := m.tracing.gateway(g)
		for _, prefix := range jsonapi.Prefixes() {
			m.server.Ports.API.Handle(prefix, handler)
		}
	}
	if c.BrowserConsole == "off" {
		return nil
	}
	pages := console.New(console.Config{
		Server:       m.server,
		Gateway:      g,
		Conn:         conn,
		Name:         c.Name,
		ID:           m.core.Dir().Identity().Member.String(),
		Hosts:        ownHosts(c),
		Certificates: c.ClientCertificates(),
		Naming:       m.certs.naming(),
		Write:        c.BrowserConsole == "write",
		Cluster:      m.summary,
		Launch:       m.startCommand,
		ClientFlags:  m.flagsOfUser,
		Repair:       m.repair,
		Times:        m.core.Times(),
	})
	handle := m.server.Ports.API.Handle
	if len(c.ListenConsoleURLs) > 0 {
		handle = m.server.Ports.Console.Handle
	}
	for _, pattern := range console.Paths() {
		handle(pattern, pages)
	}
	return nil
}

// describeConsole returns a sentence with the address of the console.
func (m *Member) describeConsole() []string {
	if m.config.BrowserConsole == "off" {
		return nil
	}
	for _, p := range m.clientPorts.all {
		at := p.listener.Addr()
		if p.kind == ports.OnlyProbes || p.kind == ports.OnlyGRPC || at.Network() == "unix" ||
			p.kind != ports.OnlyConsole && len(m.config.ListenConsoleURLs) > 0 {
			continue
		}
		scheme := "http"
		if p.secure {
			scheme = "https"
		}
		address := strings.NewReplacer("[::]", "localhost", "0.0.0.0", "localhost").Replace(at.String())
		return []string{fmt.Sprintf("Console for a browser: %s://%s/", scheme, address)}
	}
	return nil
}

// servesManual reports whether a browser without a certificate gets the manual at the client URLs.
func (m *Member) servesManual() bool {
	c := &m.config
	elsewhere := len(c.ListenConsoleURLs) > 0 || len(c.ListenClientHTTPURLs) > 0
	return c.BrowserConsole != "off" && !elsewhere && !c.ClientCertificates()
}
