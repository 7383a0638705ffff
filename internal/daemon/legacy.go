package daemon

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"holdfast/internal/cluster/discovery"
	"holdfast/internal/cluster/survey"
	"holdfast/internal/config"
	"holdfast/internal/storage/datadir"
)

// findLegacyDirectory switches to the data directory that earlier releases
// derived from the same settings, if that has data and the configured one has
// none. If both have data, it only warns.
func (m *Member) findLegacyDirectory() error {
	here, before := m.config.DataDir, m.config.EarlierDataDir()
	if before == "" || before == here {
		return nil
	}
	beforeHasData, err := datadir.HasData(m.fs, before)
	if err != nil || !beforeHasData {
		return err
	}
	hereHasData, err := datadir.HasData(m.fs, here)
	if err != nil {
		return err
	}
	if hereHasData {
		m.logger.Warn(fmt.Sprintf("The member uses the data directory %q. Earlier releases interpreted these settings differently and used %q, which holds a member, too: "+
			"if that is the right one, give it as data-dir.", here, before))
		return nil
	}
	m.logger.Warn(fmt.Sprintf("The member keeps using the data directory %q, which an earlier release created from these settings. This release interprets them as %q: "+
		"stop the member and rename the directory before you change anything in these settings, even their quotes.", before, here))
	m.config.DataDir = before
	return nil
}

// discover finds the members through another cluster, and returns them with the token under which
// they have registered. If nothing is prepared for the configured token, it tries the one that
// earlier releases would read from the same settings.
func (m *Member) discover(ctx context.Context, self config.InitialMember) (token string, members []config.InitialMember, err error) {
	token, before := m.config.DiscoveryToken, m.config.EarlierDiscoveryToken()
	members, err = m.register(ctx, token, self)
	if before == "" || !errors.Is(err, discovery.ErrSize) {
		return token, members, err
	}
	members, earlierErr := m.register(ctx, before, self)
	if errors.Is(earlierErr, discovery.ErrSize) {
		return token, nil, err // this error names the token that the user has configured
	}
	m.logger.Warn("the discovery token is not registered at discovery-endpoints; using the token as earlier releases interpreted the same settings",
		zap.String("token", token), zap.String("used", before))
	return before, members, earlierErr
}

// chooseClusterToken returns the token of a new cluster. Earlier releases may interpret the same settings as another
// token. If another member already belongs to the cluster of that token, this member must use it too.
func (m *Member) chooseClusterToken(answers []survey.Answer, token string, list []config.InitialMember) string {
	before := m.config.EarlierToken()
	if before == "" || token != m.config.InitialClusterToken {
		return token
	}
	cluster, _, err := identityOf(before, list, m.config.Name)
	if err != nil {
		return token
	}
	for _, a := range answers {
		if a.Err == nil && a.Cluster == cluster {
			m.logger.Warn("the other members belong to a cluster that an earlier release created from these settings; that release interpreted initial-cluster-token "+
				"differently, and this member uses the same interpretation", zap.String("token", before), zap.String("at", a.From))
			return before
		}
	}
	return token
}
