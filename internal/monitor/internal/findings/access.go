package findings

import (
	"cmp"
	"fmt"

	"peregrine/internal/monitor/internal/sample"
)

func (c *checkup) checkIssuers() {
	for _, i := range c.server.ClientAccess.Issuers {
		switch {
		case i.Keys == 0:
			c.of("oidc").alarm("", "No token of this issuer can log in. The log says why.",
				"There are no keys of OIDC issuer %s", sample.Text(i.URL))
		case !i.Up:
			c.of("oidc").warn("", "Tokens with known keys still log in. The log says why the fetch fails.",
				"The keys of OIDC issuer %s cannot be fetched", sample.Text(i.URL))
		}
	}
}

// checkSlowed names the first few clients that a rate limit slows.
func (c *checkup) checkSlowed() {
	const link, advice = "#/connections?sort=-rate_pauses", "Make the client publish less, or raise its entry of rate_limits."
	slowed := 0
	for i := range c.open.Value {
		conn := &c.open.Value[i]
		if !conn.Slowed {
			continue
		}
		if slowed++; slowed > listedMax {
			continue
		}
		user := ""
		if conn.User != "" {
			user = " of user " + sample.Text(conn.User)
		}
		c.of("rate_limit").warn(link, advice, "Client %s%s is slowed by a rate limit",
			cmp.Or(sample.Text(conn.Name), fmt.Sprint("#", conn.ID)), user)
	}
	if slowed > listedMax {
		c.of("rate_limit").warn(link, advice, "In all, %d clients are slowed by rate limits", slowed)
	}
}
