package harness

import (
	"encoding/base64"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nkeys"
)

var issueTime = regexp.MustCompile(`"iat":[0-9]+`)

// IssuedAt returns token with another time of issue, in seconds since 1970. signer has signed the token.
// The library always takes the present time, so a test would have to wait for the next second.
func IssuedAt(t *testing.T, token string, signer nkeys.KeyPair, at int64) string {
	t.Helper()
	parts := strings.Split(token, ".")
	claims, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		t.Fatal(err)
	}
	claims = issueTime.ReplaceAll(claims, []byte(`"iat":`+strconv.FormatInt(at, 10)))
	text := parts[0] + "." + base64.RawURLEncoding.EncodeToString(claims)
	signature, err := signer.Sign([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return text + "." + base64.RawURLEncoding.EncodeToString(signature)
}
