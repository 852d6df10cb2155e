package assembly

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/config"
)

// credentialsNotice is how long before their end the credentials of a leaf node cause a warning. A distant site may take weeks
// to get new ones.
const credentialsNotice = 30 * 24 * time.Hour

// credentialEnds returns when the user JWTs of the remotes expire, by file. It reads the files, as each attempt to connect does.
// It leaves out a file that is invalid, which that attempt reports.
func credentialEnds(o *config.Options) (ends map[string]time.Time) {
	if o.LeafNode == nil {
		return nil
	}
	ends = map[string]time.Time{}
	for _, m := range o.LeafNode.Remotes {
		if m.Disabled || m.Credentials == "" {
			continue
		}
		content, err := os.ReadFile(m.Credentials)
		if err != nil {
			continue
		}
		token, err := tokenOf(content)
		if err != nil {
			continue
		}
		if user, err := jwt.DecodeUserClaims(token); err == nil && user.Expires > 0 {
			ends[m.Credentials] = time.Unix(user.Expires, 0)
		}
	}
	return ends
}

// CredentialWarnings returns a line for each file with credentials of a leaf node that have expired or will expire soon.
func CredentialWarnings(o *config.Options, now time.Time) (lines []string) {
	ends := credentialEnds(o)
	for _, file := range slices.Sorted(maps.Keys(ends)) {
		switch end := ends[file].UTC().Format(time.DateTime); {
		case !ends[file].After(now):
			lines = append(lines, fmt.Sprintf("The leaf node credentials in %s expired on %s UTC, so the hub refuses them", file, end))
		case ends[file].Sub(now) < credentialsNotice:
			lines = append(lines, fmt.Sprintf("The leaf node credentials in %s expire on %s UTC; the hub closes the link then", file, end))
		}
	}
	return lines
}

// tokenOf returns the JWT in a credentials file. Like the Go client, it accepts any label on the first block.
func tokenOf(content []byte) (string, error) {
	first, err := nkeys.ParseDecoratedJWT(content)
	if err != nil {
		return "", err
	}
	return jwt.ParseDecoratedJWT([]byte(first)) // refuses a seed, which must not reach the hub
}
