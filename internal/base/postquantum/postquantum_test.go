package postquantum

import (
	"encoding/base64"
	"strings"
	"testing"
)

func key(prefix string, length int) string { return prefix + strings.Repeat("A", length-len(prefix)) }

func token(header, claims string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(header)) + "." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".x"
}

func TestIsKey(t *testing.T) {
	for text, want := range map[string]bool{
		key("UPQ2", 2108): true, key("APQ3Q", 85): true, key("SOPQ5", 61): true, key("XPQW", 60): true,
		key("UPQ2", 56): false, key("SUPQ2", 58): false, key("UPQ4", 60): false, key("UPQ2a", 60): false, "": false,
	} {
		if IsKey(text) != want {
			t.Errorf("%.10s, %d characters: %v", text, len(text), !want)
		}
	}
}

func FuzzIsToken(f *testing.F) {
	const classical = `{"alg":"ed25519-nkey"}`
	for text, want := range map[string]bool{
		token(`{"alg":"ML-DSA-65"}`, `{}`):                                     true,
		token(classical, `{"sub":"`+key("UPQ2Q", 60)+`"}`):                     true,
		token(classical, `{"nats":{"public_key":"`+key("APQ2", 2108)+`"}}`):    true,
		token(classical, `{"name":"`+key("UPQ2Q", 60)+`","nats":"no object"}`): false,
		token(`{ "alg":"ML-DSA-65"}`, `{}`):                                    true,
		token(classical, `{"iss":"`+key("OPQ2Q", 60)+`"}`):                     true,
		"eyJ.": false,
	} {
		f.Add(text)
		if IsToken(text) != want {
			f.Errorf("%.80s: %v", text, !want)
		}
	}
	f.Fuzz(func(_ *testing.T, text string) { _ = IsToken(text) || IsKey(text) })
}
