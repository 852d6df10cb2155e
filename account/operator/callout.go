package operator

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"peregrine/account"
)

// Subjects and headers of an auth callout.
const (
	CalloutSubject  = "$SYS.REQ.USER.AUTH"
	CalloutAudience = "nats-authorization-request"
	CalloutXKey     = "Nats-Server-Xkey" // header with the server's curve key
	// CalloutAnswers matches the subjects on which services answer.
	CalloutAnswers = "$SYS._INBOX.>"
)

// Callout is an auth callout service, from the point of view of one server.
type Callout struct {
	// Account is the account in which the service listens.
	Account string
	// Claims is the same account in operator mode, else nil.
	Claims *Account
	// Trust tells whether the operator of an account is valid; nil: always.
	Trust *Trust
	// Issuer is the public key that signs answers. It is used only without operators.
	Issuer string
	// XKey is the service's public curve key for encryption, or "" for clear
	// text.
	XKey string

	Server    jwt.ServerID  // its ID and PublicKey belong to ServerKey
	ServerKey nkeys.KeyPair // signs questions
	CurveKey  nkeys.KeyPair // of the server

	// Lookup finds the account for a user. Without operators only its error
	// counts.
	Lookup func(name string) (*Account, error)
}

// Question describes one client to the service.
type Question struct {
	Client  *account.Client
	Proxied bool // the client came through a trusted proxy
	// ProxyRequired is set if the client's own token or its configured user demands a trusted proxy.
	ProxyRequired bool
	Info          jwt.ClientInformation
	TLS           *jwt.ClientTLS
	// UserKey is a new public user key. The service must issue its answer for
	// this key.
	UserKey string
	Token   string // the client's token, or the sentinel
}

// Ask encodes the question. xkey is the value of the header CalloutXKey, or ""
// if the header is not needed.
func (s *Callout) Ask(q *Question, now time.Time, timeout time.Duration) (body []byte, xkey string, err error) {
	subject := s.Account
	if s.Claims == nil {
		subject = account.KeyID(s.Issuer)
	}
	c := jwt.NewAuthorizationRequestClaims(subject)
	c.Audience, c.UserNkey, c.Server = CalloutAudience, q.UserKey, s.Server
	c.Server.XKey = ""
	if s.XKey != "" {
		c.Server.XKey = s.Server.XKey
	}
	c.Expires = now.Add(timeout).UTC().Unix()
	c.ClientInformation, c.TLS = q.Info, q.TLS
	cl := q.Client
	c.ConnectOptions = jwt.ConnectOptions{
		JWT: q.Token, Nkey: cl.Nkey, SignedNonce: cl.Sig, Token: cl.Token, Username: cl.User, Password: cl.Pass,
		Name: cl.Name, Lang: cl.Lang, Version: cl.Version, Protocol: cl.Protocol,
	}
	if cl.Sig != "" {
		c.ClientInformation.Nonce = cl.Nonce
	}
	token, err := encodeRequest(c, cl.Headers, s.ServerKey)
	if err != nil {
		return nil, "", fmt.Errorf("Error encoding auth request claim on account %q: %w", s.Account, err) //nolint:staticcheck // a log line
	}
	if s.XKey == "" {
		return []byte(token), "", nil
	}
	sealed, err := s.CurveKey.Seal([]byte(token), s.XKey)
	if err != nil {
		return nil, "", fmt.Errorf("Error encrypting auth request claim on account %q: %w", s.Account, err) //nolint:staticcheck // a log line
	}
	return sealed, s.Server.XKey, nil
}

// headersMember is the member of a request's claims with the headers of a WebSocket client.
const headersMember = "http_headers"

// encodeRequest signs the claims of a request. The package jwt has no field for headers, so they are added to the JSON.
func encodeRequest(c *jwt.AuthorizationRequestClaims, headers map[string][]string, pair nkeys.KeyPair) (string, error) {
	if len(headers) == 0 {
		return c.Encode(pair)
	}
	raw, err := json.Marshal(c.AuthorizationRequest)
	if err != nil {
		return "", err
	}
	g := &jwt.GenericClaims{ClaimsData: c.ClaimsData}
	if err := json.Unmarshal(raw, &g.Data); err != nil {
		return "", err
	}
	g.Data["type"], g.Data[headersMember] = string(jwt.AuthorizationRequestClaim), headers
	return g.Encode(pair)
}

// Answer checks the service's answer to q and returns the identity in it. The
// error is an *account.Denial; its text is for the log and for events.
func (s *Callout) Answer(q *Question, body []byte, now time.Time) (*account.Identity, error) {
	r, err := s.open(q, body, now)
	if err != nil {
		return nil, denial(err)
	}
	c, claims, err := s.user(r.Jwt, now)
	if err != nil {
		return nil, denial(err)
	}
	if (q.ProxyRequired || c.ProxyRequired) && !q.Proxied {
		return nil, proxyRequired()
	}
	if list := issues(c, now); len(list) > 0 {
		return nil, account.Denied("Error validating user JWT: " + list[0])
	}
	if c.Subject != q.UserKey {
		return nil, account.Denied(fmt.Sprintf("Expected authorized user of %q but got %q on account %q", q.UserKey, c.Subject, s.Account))
	}
	target, err := s.chooseAccount(c, claims)
	if err != nil {
		return nil, denial(err)
	}
	until, err := s.allowed(q, c, now)
	if err != nil {
		return nil, denial(err)
	}
	if c.ProxyRequired && !q.Proxied {
		return nil, proxyRequired()
	}
	id := s.identity(q, c, target, claims, until)
	id.Algorithms = algorithmsOf(r) | algorithmsOf(c)
	return id, nil
}

func proxyRequired() *account.Denial {
	return &account.Denial{Kind: account.ProxyRequired, Reason: "Proxy connection required"}
}

// denial converts an error into a Denial whose text begins with a capital
// letter.
func denial(err error) *account.Denial {
	if d, ok := errors.AsType[*account.Denial](err); ok {
		return d
	}
	text := err.Error()
	r, n := utf8.DecodeRuneInString(text)
	return account.Denied(string(unicode.ToUpper(r)) + text[n:])
}

// open decrypts an answer and checks it.
func (s *Callout) open(q *Question, body []byte, now time.Time) (*jwt.AuthorizationResponseClaims, error) {
	if len(body) == 0 {
		return nil, fmt.Errorf("auth callout violation: %q on account %q", "no reason supplied", s.Account)
	}
	if s.XKey != "" && !bytes.HasPrefix(body, []byte("eyJ")) {
		var err error
		if body, err = s.CurveKey.Open(body, s.XKey); err != nil {
			return nil, fmt.Errorf("error decrypting auth callout response on account %q: %w", s.Account, err)
		}
	}
	r, err := decode[*jwt.AuthorizationResponseClaims](string(body), jwt.AuthorizationResponseClaim, "an authorization response", s.key)
	if errors.Is(err, ErrUntrusted) {
		return nil, errUnknownSigner
	}
	if err != nil {
		return nil, err
	}
	if list := issues(r, now); len(list) > 0 {
		return nil, fmt.Errorf("authorization response had validation errors: %s", list[0])
	}
	switch {
	case r.Subject != q.UserKey:
		return nil, errors.New("auth callout violation: auth callout response is not for expected user")
	case r.Audience != s.Server.ID:
		return nil, errors.New("auth callout violation: auth callout response is not for server")
	}
	if err := s.signer(r); err != nil {
		return nil, err
	}
	if r.Error != "" {
		return nil, fmt.Errorf("auth callout service returned an error: %s", r.Error)
	}
	return r, nil
}

var errUnknownSigner = errors.New("auth callout signing key is unknown")

// key implements jwt.KeyResolver for the keys of the service.
func (s *Callout) key(id string) (string, bool) {
	if s.Claims != nil {
		return s.Claims.key(id)
	}
	return s.Issuer, id == account.KeyID(s.Issuer)
}

// signer returns an error if the key of the service that signed an answer may not do so.
func (s *Callout) signer(r *jwt.AuthorizationResponseClaims) error {
	switch {
	case s.Claims == nil:
		return nil
	case r.IssuerAccount != "" && r.IssuerAccount != s.Account:
		return fmt.Errorf("auth callout response issuer account %q is not the callout account", r.IssuerAccount)
	case r.IssuerAccount == "" && r.Issuer != s.Account && account.AlgorithmOf(r.Issuer) != account.Ed25519:
		return fmt.Errorf("auth callout response signed by %q must set issuer_account to the callout account %q", r.Issuer, s.Account)
	}
	if scope, _ := s.Claims.Signer(r.Issuer); scope != nil { // a key with a scope signs only users
		return errUnknownSigner
	}
	return nil
}

// user verifies the token that the service has issued. In operator mode it also returns the user's account.
func (s *Callout) user(token string, now time.Time) (*jwt.UserClaims, *Account, error) {
	parsed, err := parse(token, jwt.UserClaim, "user")
	if err != nil {
		return nil, nil, err
	}
	if s.Claims == nil {
		c, err := verify[*jwt.UserClaims](parsed, s.key)
		if errors.Is(err, ErrUntrusted) {
			err = fmt.Errorf("wrong issuer for auth callout response on account %q, expected %q got %q",
				s.Account, account.KeyID(s.Issuer), parsed.Issuer())
		}
		return c, nil, err
	}
	name := issuerAccount(parsed)
	if name != s.Account && !s.Claims.MayPlace(name) {
		return nil, nil, fmt.Errorf("account %q not permitted as valid account option for auth callout for account %q",
			parsed.Issuer(), s.Account)
	}
	target, err := s.Lookup(name)
	if err == nil {
		err = s.Trust.CheckTime(target.Claims.Issuer, now)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("no valid account %q for auth callout response on account %q: %w", name, s.Account, err)
	}
	c, err := verify[*jwt.UserClaims](parsed, target.key)
	if errors.Is(err, ErrUntrusted) {
		err = fmt.Errorf("user JWT issuer %q is not known", parsed.Issuer())
	}
	return c, target, err
}

// chooseAccount returns the name of the account into which the service puts a user. target is nil without operators.
// If the user's signing key has a scope, place applies the scope to c.
func (s *Callout) chooseAccount(c *jwt.UserClaims, target *Account) (string, error) {
	if target == nil {
		if c.IssuerAccount != "" {
			return "", fmt.Errorf("error non operator mode account %q: attempted to use issuer_account", s.Account)
		}
		if _, err := s.Lookup(c.Audience); err != nil {
			return "", fmt.Errorf("no valid account %q for auth callout response on account %q: %w", c.Audience, s.Account, err)
		}
		return c.Audience, nil
	}
	if scope, _ := target.Signer(c.Issuer); scope != nil {
		if err := scope.ValidateScopedSigner(c); err != nil {
			return "", fmt.Errorf("user JWT is not valid: %w", err)
		}
		filled, err := filler{c, target}.fill(scope.Template)
		if err != nil {
			return "", fmt.Errorf("user JWT generated invalid permissions: %w", err)
		}
		c.UserPermissionLimits = filled
	}
	return target.Name, nil
}

// allowed checks the client's network, the time of day and the connection type. until
// is the end of the allowed time.
func (s *Callout) allowed(q *Question, c *jwt.UserClaims, now time.Time) (until time.Time, err error) {
	if addr := q.Client.Peer.Addr(); !fromSource(c.Src, addr) {
		return until, &account.Denial{
			Detail: "Bad src Ip " + addr.Unmap().String(), Loud: true,
			Reason: fmt.Sprintf("Authorized user on account %q not allowed from source %q", s.Account, addr.Unmap()),
		}
	}
	until, open := openFor(c.Times, c.Locale, now)
	if !open {
		return until, &account.Denial{
			Detail: "Outside connect times", Loud: true,
			Reason: fmt.Sprintf("Authorized user on account %q outside of valid connect times", s.Account),
		}
	}
	types, unknown := account.ParseConnectionTypes(c.AllowedConnectionTypes)
	switch {
	case len(unknown) > 0 && types == 0:
		return until, fmt.Errorf("authorized user on account %q using invalid connection type", s.Account)
	case !types.Allows(q.Client.Type):
		return until, fmt.Errorf("authorized user on account %q not allowed to use connection type", s.Account)
	}
	return until, nil
}

// identity returns the user's identity.
func (s *Callout) identity(q *Question, c *jwt.UserClaims, target string, claims *Account, until time.Time) *account.Identity {
	id := account.NewIdentity(target)
	if c.Name != "" {
		id.User, id.Label = c.Name, "user:"+c.Name
	} else {
		id.User, id.Label = q.Client.Shown()
	}
	id.Key, id.IssuedAt, id.NameTag, id.Tags, id.ByService = c.Subject, c.IssuedAt, c.Name, c.Tags, true
	id.MaxSubscriptions, id.MaxPayload = clamp(c.Limits.Subs), clamp(c.Limits.Payload)
	if c.IssuerAccount != "" {
		id.IssuedBy = c.Issuer
	}
	id.Expires = earlier(unix(c.Expires), until)
	id.Permissions = permissions(&c.Permissions)
	if id.Permissions == nil {
		id.DefaultPermissions = true
		if claims != nil {
			id.Permissions = claims.Definition.DefaultPermissions
		}
	}
	return id
}

// Judges reports whether the account's auth callout service decides about the
// given user.
func (a *Account) Judges(user string) bool {
	x := a.External()
	return x != nil && !slices.Contains(x.AuthUsers, user)
}
