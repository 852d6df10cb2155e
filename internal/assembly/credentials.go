package assembly

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/internal/config"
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
		parsed, err := jwt.ParseUnverified(token) // only the hub has the key
		if err != nil {
			continue
		}
		if user, ok := parsed.UnverifiedClaims().(*jwt.UserClaims); ok && user.Expires > 0 {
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

var tokenForm = regexp.MustCompile(`^[\w=-]+\.[\w=-]+\.[\w=-]+$`)

// tokenOf returns the JWT in a credentials file. Like the Go client, it accepts any label on the first block.
func tokenOf(content []byte) (string, error) {
	token, err := jwt.ParseDecoratedJWT(content)
	if err != nil {
		token, err = nkeys.ParseDecoratedJWT(content)
	}
	// Both functions can return a seed or the whole file, which must not reach the hub.
	if err != nil || !tokenForm.MatchString(token) {
		return "", errors.New("the credentials file has no JWT between BEGIN and END lines")
	}
	return token, nil
}
