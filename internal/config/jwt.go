package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/jwt/v2"
)

// OperatorJWT has the claims of an operator's JWT that the server uses.
type OperatorJWT struct {
	Token            string
	Shown            string // Token as monitoring shows it, with the blanks of its file
	Subject          string // the id of the operator's key
	Name             string
	SigningKeys      []string
	AccountServerURL string
	SystemAccount    string
	ServerVersion    string // oldest version that the operator allows
	StrictSigning    bool   // the operator's own key signs no accounts

	NotBefore, Expires int64 // Unix seconds; 0: no limit

	key      string // the operator's public key
	issuer   string
	version1 bool
	problem  string // why the claims are invalid at any time; "": they are not
}

// decodeJWT parses a token with claims of type C, and verifies its signature. An account or a user with an ML-DSA signature
// does not contain the key for that, and is verified when it is used.
func decodeJWT[C jwt.Claims](token, kind string) (none C, err error) {
	parsed, err := jwt.ParseUnverified(token)
	if err != nil {
		return none, err
	}
	claims, err := parsed.Verify(nil)
	if errors.Is(err, jwt.ErrIssuerKeyRequired) && parsed.Type() != jwt.OperatorClaim {
		claims, err = parsed.UnverifiedClaims(), nil
	}
	if err != nil {
		return none, err
	}
	c, ok := claims.(C)
	if !ok {
		return none, fmt.Errorf("not %s claim", kind)
	}
	return c, nil
}

// jwtStart begins every JWT: the encoding of `{"`.
const jwtStart = "eyJ"

// bareToken returns the token in the content of a file: the line between two
// lines of dashes, or the whole content, including blanks.
func bareToken(content string) string {
	lines := trimmedLines(content)
	for i := 1; i+1 < len(lines); i++ {
		if isRule(lines[i-1]) && isRule(lines[i+1]) && !isRule(lines[i]) {
			return lines[i]
		}
	}
	return content
}

func isRule(line string) bool {
	return len(line) >= 6 && strings.HasPrefix(line, "---") && strings.HasSuffix(line, "---")
}

// operatorJWT reads an operator's JWT. text is the name of a file, or the JWT
// itself.
func (e Env) operatorJWT(text string) (*OperatorJWT, error) {
	content, err := e.readText(text)
	if err != nil {
		if !strings.HasPrefix(text, jwtStart) {
			return nil, err
		}
		content = text
	}
	shown := bareToken(content)
	token := strings.TrimSpace(shown)
	if token == "" {
		return nil, fmt.Errorf("%s is empty", text)
	}
	c, err := decodeJWT[*jwt.OperatorClaims](token, "operator")
	if err != nil {
		return nil, err
	}
	return &OperatorJWT{
		Token: token, Shown: shown, Subject: c.Subject, Name: c.Name, SigningKeys: c.SigningKeys, AccountServerURL: c.AccountServerURL,
		SystemAccount: c.SystemAccount, ServerVersion: c.AssertServerVersion, StrictSigning: c.StrictSigningKeyUsage,
		NotBefore: c.NotBefore, Expires: c.Expires,
		key: cmp.Or(c.PublicKey, c.Subject), issuer: c.Issuer, version1: c.Version <= 1, problem: operatorProblem(*c),
	}, nil
}

// operatorProblem returns the first fault of an operator's claims. The URLs, which are for tools, may be malformed.
func operatorProblem(c jwt.OperatorClaims) string {
	c.AccountServerURL, c.OperatorServiceURLs = "", nil
	var results jwt.ValidationResults
	c.Validate(&results)
	for _, issue := range results.Issues {
		if issue.Blocking {
			return issue.Description
		}
	}
	return ""
}
