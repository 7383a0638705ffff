package packaging

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chartv2 "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
)

// TestNames: as a dependency the chart has names of its own, and an installed cluster never gets another name.
func TestNames(t *testing.T) {
	installed := holding(t, `{apiVersion: v1, kind: Service, metadata: {name: shop-members}}`,
		`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: shop, annotations: {meta.helm.sh/release-name: shop}}, spec: {serviceName: shop-members}}`)
	for _, c := range []struct {
		values    string
		namespace namespace
		want      string
	}{
		{"enabled: true", nil, `{app: "shop-holdfast"}`},
		{"enabled: true\nnameOverride: db", nil, `{app: "shop-db"}`},
		{"fullnameOverride: store", nil, `{app: "store"}`},
		{"", nil, `{app: "shop"}`}, // as earlier charts
		{"enabled: true", installed, `{app: "shop"}`},
		{"fullnameOverride: store", installed, "Set fullnameOverride=shop"},
		{"enabled: false", nil, "condition: holdfast.enabled"},
	} {
		dependency, err := loader.LoadDir("helm")
		if err != nil {
			t.Fatal(err)
		}
		application := &chartv2.Chart{Metadata: &chartv2.Metadata{APIVersion: "v2", Name: "shop", Version: "1.0.0"}}
		application.AddDependency(dependency)
		release := common.ReleaseOptions{Name: "shop", Namespace: "default", IsInstall: c.namespace == nil, IsUpgrade: c.namespace != nil}
		values, err := util.ToRenderValues(application, map[string]any{"holdfast": own(t, c.values), "global": map[string]any{"any": 1}}, release, common.DefaultCapabilities)
		if err != nil {
			t.Fatal(err)
		}
		files, err := engine.RenderWithClientProvider(application, values, c.namespace)
		got := files["shop/charts/holdfast/templates/statefulset.yaml"]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q: want %s in:\n%s", c.values, c.want, got)
		}
	}
}

// TestNameOfAnAlias: an alias may have capitals and underscores, and the name of a Service may not.
func TestNameOfAnAlias(t *testing.T) {
	dependency, err := loader.LoadDir("helm")
	if err != nil {
		t.Fatal(err)
	}
	dependency.Metadata.Name = "myStore_2" // as Helm applies an alias
	application := &chartv2.Chart{Metadata: &chartv2.Metadata{APIVersion: "v2", Name: "shop", Version: "1.0.0"}}
	application.AddDependency(dependency)
	release := common.ReleaseOptions{Name: "shop", Namespace: "default", IsInstall: true}
	values, err := util.ToRenderValues(application, map[string]any{"myStore_2": own(t, "enabled: true")}, release, common.DefaultCapabilities)
	if err != nil {
		t.Fatal(err)
	}
	files, err := engine.RenderWithClientProvider(application, values, namespace(nil))
	if got := files["shop/charts/myStore_2/templates/services.yaml"]; err != nil || !strings.Contains(got, `"shop-mystore-2"`) {
		t.Errorf("%v, in:\n%s", err, got)
	}
}

// TestBudgetURLsAndNotes checks the disruption budget, the advertised client URLs, and the notes of an upgrade without a majority.
func TestBudgetURLsAndNotes(t *testing.T) {
	plain, err := render(parse(t, "tls: {enabled: false}"), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		text, part string
		has        bool
	}{
		{mustRender(t, "replicas: 2", nil)["disruptionbudget.yaml"], "maxUnavailable: 0", true},
		{plain["disruptionbudget.yaml"], "maxUnavailable: 1", true},
		{plain["statefulset.yaml"], "client-urls=http://$(POD).holdfast-members.$(MEMBER_NAMESPACE).svc:2379", true},
		{mustRender(t, "", nil)["statefulset.yaml"], ".svc:2379", false}, // the user's certificate may lack that name
		{mustRender(t, "image: {tag: right}", installed(t, 3, 0))["NOTES.txt"], "delete pod --selector=app=holdfast", true},
		{mustRender(t, "image: {tag: right}", installed(t, 3, 7))["NOTES.txt"], "delete pod", false},
	} {
		if strings.Contains(c.text, c.part) != c.has {
			t.Errorf("want %q: %t, in:\n%s", c.part, c.has, c.text)
		}
	}
}
