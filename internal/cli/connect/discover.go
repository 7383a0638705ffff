package connect

import (
	"fmt"

	"go.etcd.io/etcd/client/pkg/v3/srv"
)

// FromDNS returns the endpoints in the SRV records that a domain has for clients, each with its record. suffix becomes
// a part of the service names. A record with the target "." means that the domain does not offer the service (RFC
// 2782), so FromDNS omits it. A domain that has only such records is an error.
func FromDNS(domain, suffix string) (*srv.SRVClients, error) {
	found, err := srv.GetClient("etcd-client", domain, suffix)
	if err != nil {
		return nil, err
	}
	var offered srv.SRVClients
	for i, record := range found.SRVs {
		if record.Target != "." {
			offered.Endpoints, offered.SRVs = append(offered.Endpoints, found.Endpoints[i]), append(offered.SRVs, record)
		}
	}
	if len(offered.SRVs) == 0 && len(found.SRVs) > 0 {
		return nil, fmt.Errorf("the SRV records of %s say that it offers no service to clients (their target is \".\"): specify the members with --endpoints, or correct the records", domain)
	}
	return &offered, nil
}
