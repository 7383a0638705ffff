# These settings are not tested. Newer versions of Traefik end a request whose body is not complete within 60 seconds,
# as that of a watch never is. Start them with --entryPoints.websecure.transport.respondingTimeouts.readTimeout=0.
http:
  routers:
    etcd:
      rule: Host(`etcd.example`)
      entryPoints: [websecure]
      service: members
      tls: {}
  services:
    members:
      loadBalancer:
        serversTransport: members
        servers:
          - url: https://m1.example:2379
          - url: https://m2.example:2379
          - url: https://m3.example:2379
  serversTransports:
    members:
      serverName: etcd.example
      rootCAs: [/etc/ssl/members-ca.crt]
      certificates:
        - certFile: /etc/ssl/caller.crt
          keyFile: /etc/ssl/caller.key
