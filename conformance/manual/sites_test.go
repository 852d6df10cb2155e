package manual

import "testing"

func TestSeveralClusters(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/clustering.md", "Several clusters")
	p.Save("region.conf")
	east := p.Start("NAME=east")
	p.Start("NAME=west").Await("metadata leader")
	east.Await("metadata leader")
	for _, command := range []string{"stream add ORDERS", "pub --jetstream", "stream add COPY", "stream get", "stream info",
		"stream edit", "--json"} {
		p.Retry(command)
	}
	p.Done()
}

func TestExtendedDomain(t *testing.T) {
	t.Parallel()
	p := Open(t, "docs/leafnodes.md", "One JetStream for hub and leaf nodes")
	p.Save("accounts.conf", "centre.conf", "branch.conf")
	p.Start("-c centre.conf")
	p.Start("-c branch.conf").Await("metadata leader")
	for _, command := range []string{"stream add", "pub -J", "stream get"} {
		p.Retry(command)
	}
	p.Done()
}
