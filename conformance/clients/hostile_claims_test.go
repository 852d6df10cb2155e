package clients

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"peregrine/conformance/harness"
)

func segment(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

// signedText puts any header and claims into a token with a good signature.
func signedText(t *testing.T, header, claims string, signer nkeys.KeyPair) string {
	t.Helper()
	body := segment(header) + "." + segment(claims)
	sig, err := signer.Sign([]byte(body))
	if err != nil {
		t.Fatal(err)
	}
	return body + "." + segment(string(sig))
}

// TestHostileTokens shows tokens with good signatures and claims that no tool would
// write, and good tokens that are spelt otherwise.
func TestHostileTokens(t *testing.T) {
	r := newRealm(t)
	const header = `{"typ":"JWT","alg":"ed25519-nkey"}`
	kp, me := key(t, nkeys.CreateUser)
	_, somebody := key(t, nkeys.CreateUser)
	user := func(more string) string {
		return fmt.Sprintf(`{"iat":1,"iss":%q,"name":"bob","sub":%q,"nats":{"subs":-1,"data":-1,"payload":-1,"type":"user","version":2%s}}`, r.accKey, me, more)
	}
	deep := strings.Repeat("[", 9000) + strings.Repeat("]", 9000)
	tokens := map[string]string{
		"plain":              signedText(t, header, user(""), r.acc),
		"denied twice":       signedText(t, header, user(`,"pub":{"deny":["x.>"]},"pub":{}`), r.acc),
		"case of keys":       signedText(t, header, user(`,"PUB":{"deny":["x.>"]}`), r.acc),
		"subject twice":      signedText(t, header, strings.Replace(user(""), `"name"`, fmt.Sprintf(`"sub":%q,"name"`, somebody), 1), r.acc),
		"issuer twice":       signedText(t, header, strings.Replace(user(""), `"name"`, fmt.Sprintf(`"iss":%q,"name"`, r.sysKey), 1), r.acc),
		"issuer last":        signedText(t, header, strings.Replace(user(""), `"name"`, fmt.Sprintf(`"ISS":%q,"name"`, r.sysKey), 1), r.acc),
		"more behind":        signedText(t, header, user("")+"{}", r.acc),
		"blanks":             signedText(t, " "+header+"\n", "\n"+user("")+" ", r.acc),
		"escapes":            signedText(t, header, strings.Replace(user(""), `"sub"`, `"\u0073ub"`, 1), r.acc),
		"deep":               signedText(t, header, user(`,"x":`+deep), r.acc),
		"deeper":             signedText(t, header, user(`,"x":`+strings.Repeat("[", 100000)), r.acc),
		"large number":       signedText(t, header, user(`,"subs":99999999999999999999`), r.acc),
		"fraction":           signedText(t, header, user(`,"subs":1.5`), r.acc),
		"text for a number":  signedText(t, header, user(`,"subs":"5"`), r.acc),
		"null":               signedText(t, header, user(`,"pub":null,"times":null,"src":null,"resp":null`), r.acc),
		"null in lists":      signedText(t, header, user(`,"times":[null],"tags":[null]`), r.acc),
		"no version":         signedText(t, header, strings.Replace(user(""), `,"version":2`, "", 1), r.acc),
		"later version":      signedText(t, header, strings.Replace(user(""), `"version":2`, `"version":3`, 1), r.acc),
		"type of another":    signedText(t, header, strings.Replace(user(""), `"type":"user"`, `"type":"account"`, 1), r.acc),
		"type twice":         signedText(t, header, user(`,"type":"account"`), r.acc),
		"many sources":       signedText(t, header, user(`,"src":["10.0.0.0/8"`+strings.Repeat(`,"10.0.0.0/8"`, 20000)+`]`), r.acc),
		"many subjects":      signedText(t, header, user(`,"sub":{"allow":["x.>"`+strings.Repeat(`,"y"`, 20000)+`]}`), r.acc),
		"negative times":     signedText(t, header, strings.Replace(user(""), `"iat":1`, `"iat":-1,"nbf":-5`, 1), r.acc),
		"algorithm none":     signedText(t, `{"typ":"JWT","alg":"none"}`, user(""), r.acc),
		"algorithm older":    signedText(t, `{"typ":"JWT","alg":"ed25519"}`, user(""), r.acc),
		"algorithm, case":    signedText(t, `{"typ":"jwt","alg":"ED25519-NKEY"}`, user(""), r.acc),
		"algorithm twice":    signedText(t, `{"typ":"JWT","alg":"none","alg":"ed25519-nkey"}`, user(""), r.acc),
		"bytes of no text":   signedText(t, header, strings.Replace(user(""), "bob", "b\xff\xfeb", 1), r.acc),
		"name with controls": signedText(t, header, strings.Replace(user(""), "bob", `\r\n-ERR 'x'\u0000`, 1), r.acc),
		"four parts":         signedText(t, header, user(""), r.acc) + ".x",
		"no signature":       segment(header) + "." + segment(user("")) + ".",
		"short signature":    segment(header) + "." + segment(user("")) + ".AAAA",
		"long":               segment(header) + "." + strings.Repeat("A", 3<<20) + ".AAAA",
	}
	names := make([]string, 0, len(tokens))
	for name := range tokens {
		names = append(names, name)
	}
	slices.Sort(names)
	as := func(token string) nats.Option {
		return nats.UserJWT(func() (string, error) { return token, nil }, kp.Sign)
	}
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s := r.memory(t, seat, "max_control_line: 4MB")
		var out strings.Builder
		for _, name := range names {
			got := outcome(s, as(tokens[name]))
			if strings.HasPrefix(got, "refused") && len(tokens[name]) > 1<<20 {
				got = "refused" // the server may close before all is written
			}
			fmt.Fprintf(&out, "%s: %s\n", name, got)
		}
		fmt.Fprintf(&out, "at the end: %s\n", outcome(s, r.user(r.acc, nil)))
		return out.String()
	})

	// Peregrine refuses other encodings of the same token. nats-server accepts them.
	good := tokens["plain"]
	parts := strings.Split(good, ".")
	sig, err := base64.RawURLEncoding.DecodeString(parts[2])
	if err != nil {
		t.Fatal(err)
	}
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	last := strings.IndexByte(alphabet, good[len(good)-1])
	s := r.memory(t, harness.Peregrine, "")
	for name, token := range map[string]string{
		"spare bits":    good[:len(good)-1] + string(alphabet[last|1]),
		"line end":      parts[0] + "." + parts[1] + "\n." + parts[2],
		"padding":       good + "==",
		"S plus order":  parts[0] + "." + parts[1] + "." + segment(string(plusOrder(sig))),
		"other letters": parts[0] + "." + parts[1] + "." + strings.NewReplacer("-", "+", "_", "/").Replace(parts[2]) + "+",
	} {
		if got := outcome(s, as(token)); !strings.HasPrefix(got, "refused") {
			t.Errorf("%s: %s", name, got)
		}
	}
	if got := outcome(s, as(good)); !strings.HasPrefix(got, "connected") {
		t.Errorf("the token itself: %s", got)
	}
}

// plusOrder returns the other form of an ed25519 signature: S with the order of the
// group added.
func plusOrder(sig []byte) []byte {
	order := []byte{0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10}
	out, carry := slices.Clone(sig), 0
	for i, b := range order {
		n := int(out[32+i]) + int(b) + carry
		out[32+i], carry = byte(n), n>>8
	}
	return out
}

// TestHostileSignatures signs the nonce in every way that base64 has.
func TestHostileSignatures(t *testing.T) {
	r := newRealm(t)
	kp, pub := key(t, nkeys.CreateUser)
	token := encode(t, jwt.NewUserClaims(pub), r.acc)
	sign := func(nonce string) []byte {
		sig, err := kp.Sign([]byte(nonce))
		if err != nil {
			t.Error(err)
		}
		return sig
	}
	raw := base64.RawURLEncoding
	spellings := []struct {
		name string
		of   func(nonce string) string
	}{
		{"as it should be", func(n string) string { return raw.EncodeToString(sign(n)) }},
		{"padded", func(n string) string { return base64.StdEncoding.EncodeToString(sign(n)) }},
		{"line end", func(n string) string { return raw.EncodeToString(sign(n)) + `\n` }},
		{"line end within", func(n string) string { s := raw.EncodeToString(sign(n)); return s[:9] + `\r\n` + s[9:] }},
		{"blank", func(n string) string { return " " + raw.EncodeToString(sign(n)) }},
		{"other order", func(n string) string { return raw.EncodeToString(plusOrder(sign(n))) }},
		{"more bytes", func(n string) string { return raw.EncodeToString(append(sign(n), 0)) }},
		{"fewer bytes", func(n string) string { return raw.EncodeToString(sign(n)[:63]) }},
		{"zeros", func(string) string { return raw.EncodeToString(make([]byte, 64)) }},
		{"of the bytes of the nonce", func(n string) string { b, _ := raw.DecodeString(n); return raw.EncodeToString(sign(string(b))) }},
	}
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s := r.memory(t, seat, "")
		var out strings.Builder
		for _, x := range spellings {
			fmt.Fprintf(&out, "%s: %s\n", x.name, said(t, s, func(nonce string) string {
				return fmt.Sprintf(`{"verbose":false,"jwt":%q,"sig":"%s"}`, token, x.of(nonce))
			}))
		}
		good := raw.EncodeToString
		for name, text := range map[string]string{
			"signature twice":   `{"verbose":false,"jwt":"TOKEN","sig":"x","sig":"SIG"}`,
			"signature first":   `{"verbose":false,"jwt":"TOKEN","sig":"SIG","sig":"x"}`,
			"signature in case": `{"verbose":false,"jwt":"TOKEN","SIG":"SIG"}`,
			"token twice":       `{"verbose":false,"jwt":"x","jwt":"TOKEN","sig":"SIG"}`,
			"token null":        `{"verbose":false,"jwt":"TOKEN","jwt":null,"sig":"SIG"}`,
			"and a password":    `{"verbose":false,"jwt":"TOKEN","sig":"SIG","user":"a","pass":"b"}`,
			"and an nkey":       `{"verbose":false,"jwt":"TOKEN","sig":"SIG","nkey":"` + pub + `"}`,
			"escapes":           `{"verbose":false,"\u006awt":"TOKEN","sig":"SIG"}`,
		} {
			fmt.Fprintf(&out, "%s: %s\n", name, said(t, s, func(nonce string) string {
				return strings.NewReplacer("TOKEN", token, `:"SIG"`, `:"`+good(sign(nonce))+`"`).Replace(text)
			}))
		}
		return sorted(out.String())
	})
}

// said connects by hand and returns what the server says to a CONNECT that is made
// for its nonce.
func said(t *testing.T, s *harness.Server, connect func(nonce string) string) string {
	t.Helper()
	nc, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	_ = nc.SetDeadline(time.Now().Add(harness.Patience))
	r := bufio.NewReader(nc)
	line, err := r.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	var info struct{ Nonce string }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fprintf(nc, "CONNECT %s\r\nPING\r\n", connect(info.Nonce)); err != nil {
		return err.Error()
	}
	for {
		line, err := r.ReadString('\n')
		switch {
		case err != nil:
			return "closed"
		case !strings.HasPrefix(line, "INFO "):
			return strings.TrimSpace(line)
		}
	}
}

// TestHostilePushes has the operator sign claims of an account that no tool would
// write, and others send what is no token.
func TestHostilePushes(t *testing.T) {
	r := newRealm(t)
	const header = `{"typ":"JWT","alg":"ed25519-nkey"}`
	const limits = `"limits":{"subs":-1,"data":-1,"payload":-1,"imports":-1,"exports":-1,"wildcards":true,"conn":-1,"leaf":-1}`
	claims := func(body string) string {
		return signedText(t, header, fmt.Sprintf(`{"iat":1,"iss":%q,"sub":%q,"nats":{%s,"type":"account","version":2}}`, r.opKey(), r.accKey, body), r.op)
	}
	pushes := [][2]string{
		{"plain", claims(limits)},
		{"nothing", claims(`"x":1`)},
		{"limits twice", claims(limits + `,"limits":{"conn":0}`)},
		{"nulls", claims(limits + `,"imports":null,"exports":null,"signing_keys":null,"mappings":null,"revocations":null`)},
		{"null import", claims(limits + `,"imports":[null]`)},
		{"null export", claims(limits + `,"exports":[null]`)},
		{"null signing key", claims(limits + `,"signing_keys":[null]`)},
		{"signing key of nobody", claims(limits + `,"signing_keys":["x"]`)},
		{"scope of a kind that is none", claims(limits + `,"signing_keys":[{"kind":"x","key":"` + r.sysKey + `"}]`)},
		{"export of a type that is none", claims(limits + `,"exports":[{"subject":"a","type":"x"}]`)},
		{"export of a type that is a number", claims(limits + `,"exports":[{"subject":"a","type":1}]`)},
		{"threshold", claims(limits + `,"exports":[{"name":"a","subject":"a","type":"service","response_threshold":-1}]`)},
		{"token position", claims(limits + `,"exports":[{"name":"a","subject":"a.*","type":"service","account_token_position":99}]`)},
		{"sampling", claims(limits + `,"exports":[{"name":"a","subject":"a","type":"service","service_latency":{"sampling":101,"results":"l"}}]`)},
		{"deep", claims(limits + `,"x":` + strings.Repeat("[", 200000))},
		{"many revocations", claims(limits + `,"revocations":{"*":1` + strings.Repeat(`,"x":1`, 50000) + `}`)},
		{"many tags", claims(limits + `,"tags":["a"` + strings.Repeat(`,"a"`, 50000) + `]`)},
		{"ten megabytes", strings.Repeat("A", 10<<20)},
		{"ten megabytes of dots", strings.Repeat(".", 10<<20)},
		{"ten megabytes, signed", claims(limits + `,"x":"` + strings.Repeat("a", 7<<20) + `"`)},
		{"at the end", claims(limits)},
	}
	sysUser, customer := r.user(r.sys, nil), r.user(r.acc, nil)
	harness.Compare(t, func(t *testing.T, seat harness.Seat) string {
		s := r.start(t, seat, fmt.Sprintf("max_payload: 16MB\nresolver { type: full, dir: %q, timeout: 100ms }\n%s", t.TempDir(), r.preload(nil)))
		a := &asking{nc: connect(t, s, sysUser)}
		for _, p := range pushes {
			a.ask(p[0], "$SYS.REQ.CLAIMS.UPDATE", p[1])
			// Without limits in the token all are 0, and either of these may be noticed first.
			a.note("  %s", strings.Replace(outcome(s, customer), "maximum subscriptions exceeded", "maximum account active connections exceeded", 1))
		}
		return a.out.String()
	})
}
