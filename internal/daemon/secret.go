package daemon

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/internal/lib/tlsconf"
)

// naming returns how the certificates of clients name users. A certificate from the secret always does, so that
// commands with --secret-file also work where other clients need no certificate.
func (m *Member) naming() tlsconf.Naming {
	c := &m.config
	return tlsconf.Naming{Secret: c.SecretFile != "", Others: c.ClientCertAuth, URI: c.ClientCertUser == "uri"}
}

// secretFlag returns the beginning of a list of flags that an error tells the user to check.
func (m *Member) secretFlag() string {
	if m.config.SecretFile == "" {
		return ""
	}
	return "--secret-file, "
}

// secretExposed reports whether every user of the machine may read the secret file.
func (m *Member) secretExposed() bool {
	info, err := m.fs.Stat(m.config.SecretFile)
	return err == nil && info.Mode().Perm()&0o004 != 0
}

var (
	secretInfo = prometheus.NewDesc("holdfast_secret_info", "Which secret file is in use, and whether clients need a certificate; always 1.",
		[]string{"step", "signs", "trusts", "revocations", "certificates_required"}, nil)
	secretReadable = prometheus.NewDesc("holdfast_secret_readable_by_all", "Whether every user of the machine may read the secret file: 1 or 0.", nil, nil)
	oldClient      = prometheus.NewDesc("holdfast_secret_old_client", "During a change of the secret, 1 for each client whose certificate is from the old one; at most 100.",
		[]string{"client"}, nil)
	clientCertificateEnd = prometheus.NewDesc("holdfast_client_certificate_end_seconds",
		"The earliest certificate expiry among the clients that were connected in the last day, in seconds since 1970.", []string{"client"}, nil)
	memberCertificateEnd = prometheus.NewDesc("holdfast_member_certificate_end_seconds",
		"The expiry of the certificate in --cert-file (client) and --peer-cert-file (peer), in seconds since 1970.", []string{"use"}, nil)
)

// certificateCollector exports the state of the secret and of the certificates of the member and its clients.
type certificateCollector struct{ m *Member }

// Describe implements prometheus.Collector.
func (certificateCollector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{secretInfo, secretReadable, oldClient, clientCertificateEnd, memberCertificateEnd} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (c certificateCollector) Collect(to chan<- prometheus.Metric) {
	m := c.m
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		if metric, err := prometheus.NewConstMetric(d, prometheus.GaugeValue, value, labels...); err == nil { // a name may be invalid UTF-8
			to <- metric
		}
	}
	if m.tls != nil && m.config.CertFile != "" {
		gauge(memberCertificateEnd, float64(m.tls.Certificate().NotAfter.Unix()), "client")
	}
	if m.peerTLS != nil && m.config.PeerCertFile != "" {
		gauge(memberCertificateEnd, float64(m.peerTLS.Certificate().NotAfter.Unix()), "peer")
	}
	if m.tls != nil {
		clients := m.tls.Clients()
		if !clients.FirstEnd.IsZero() {
			gauge(clientCertificateEnd, float64(clients.FirstEnd.Unix()), clients.FirstName)
		}
		for _, name := range clients.Old[:min(len(clients.Old), 100)] {
			gauge(oldClient, 1, name)
		}
	}
	if m.config.SecretFile == "" {
		return
	}
	s := m.peerTLS.Secrets()
	gauge(secretInfo, 1, s.Step, s.Signs, s.Trusts, s.Revocations, strconv.FormatBool(m.config.ClientCertificates()))
	readable := 0.0
	if m.secretExposed() {
		readable = 1
	}
	gauge(secretReadable, readable)
}
