package jetstream

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Numbers and texts that differ between two runs.
var (
	nanoseconds = regexp.MustCompile(`\b1[6-9]\d{17}\b`)
	moments     = regexp.MustCompile(`"` + time.Now().UTC().Format("2006-") + `\d\d-\d\dT[^"]*"`)
	identifier  = regexp.MustCompile(`\b[0-9A-Za-z]{22}\b`)
	remaining   = regexp.MustCompile(`"(pause_remaining|ack_time|rtt)":\d+`)
	versions    = regexp.MustCompile(`"metadata":\{"_nats\.[^}]*\}|"client":\{[^}]*\}`)
	// configuration is that of an asset, without objects but its metadata.
	configuration = regexp.MustCompile(`"created":"[^"]*","config":\{[^{}]*(\{[^{}]*\}[^{}]*)*\},`)
	// uncertain is what nats-server shows differently, depending on what it has looked for before a
	// purge, and of messages that were delivered as often as allowed.
	uncertain = regexp.MustCompile(`"ack_floor":\{[^}]*\},|"num_redelivered":\d+,|"stream_seq":\d+,?`)
	state     = regexp.MustCompile(`,"(delivered|num_ack_pending|state)":`)
	flowReply = regexp.MustCompile(`(\$JS\.FC\.\S+\.)[^. ]+ `)
)

// verbatim writes a message as it came, without the values that differ between two runs.
func (s *steadier) verbatim(f frame) string {
	text := f.subject
	if strings.HasPrefix(f.subject, answerPrefix) {
		text = ""
	}
	if f.reply != "" {
		text += " ← " + f.reply + " "
	}
	if f.header != "" {
		text += " " + strings.ReplaceAll(strings.TrimSpace(f.header), "\r\n", " | ")
	}
	if len(f.body) > 3000 && !json.Valid([]byte(f.body)) {
		f.body = fmt.Sprintf("%d bytes", len(f.body))
	}
	text = flowReply.ReplaceAllString(text+" "+f.body, "${1}F ")
	text = nanoseconds.ReplaceAllString(text, "T")
	text = moments.ReplaceAllString(text, `"T"`)
	text = remaining.ReplaceAllString(text, `"$1":0`)
	text = versions.ReplaceAllString(text, "…")
	text = state.ReplaceAllString(text, ",\n    \"$1\":")
	return strings.TrimSpace(identifier.ReplaceAllStringFunc(text, s.name))
}

// name replaces an identifier by a short one, the same for each time it comes.
func (s *steadier) name(id string) string {
	for shown, real := range s.ids {
		if real == id {
			return shown
		}
	}
	shown := fmt.Sprintf("id%d", len(s.ids))
	s.ids[shown] = id
	return shown
}

// accountHash is what the second form of acknowledgement subjects has of an account.
func accountHash(name string) string {
	const digits = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	sum := sha256.Sum256([]byte(name))
	for i := range sum[:8] {
		sum[i] = digits[sum[i]%62]
	}
	return string(sum[:8])
}
