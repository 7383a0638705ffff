package config

// These check the settings of --follow, the cluster that this one copies. Each returns what is wrong, or "".

func checkFollowURLs(c *Config) string {
	for _, u := range c.Follow {
		if isSocket(u) || u.Hostname() == "" {
			return "each URL must begin with http:// or https:// and have a host, so that every member can reach it (" + u.String() + " does not)"
		}
	}
	return ""
}

func checkFollowKey(c *Config) string {
	if (c.FollowKeyFile == "") != (c.FollowCertFile == "") {
		return "must be set together with --follow-cert: a certificate needs its private key"
	}
	return ""
}

func checkFollowUser(c *Config) string {
	if (c.FollowPasswordFile == "") != (c.FollowUser == "") {
		return "must be set together with --follow-user"
	}
	return ""
}
