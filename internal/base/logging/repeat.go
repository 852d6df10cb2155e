package logging

import (
	"bytes"
	"encoding/json"
	"hash/maphash"
	"regexp"
	"strings"
	"time"
)

const (
	// repeatWindow is the time for which texts are remembered.
	repeatWindow = time.Second
	// repeatBurst is the number of lines with the same text that are written in
	// one window.
	repeatBurst = 10
	// repeatTextsMax bounds the texts that are remembered. A window with more
	// different texts has no repetition to speak of.
	repeatTextsMax = 1024
	// repeatShown is the number of bytes of a repeated text in the summary.
	repeatShown = 256
)

// repeats counts the lines of one window by text. Logger.mu guards it.
type repeats struct {
	seed  maphash.Seed
	began time.Time
	texts map[uint64]repeat // by level and kindOf
	left  []uint64          // texts of which lines were left out, in order
}

type repeat struct {
	count int
	lv    level
	text  string // set once a line was left out
}

// isLimited reports whether repeated lines of a level may be left out. These
// are the levels of which peers can cause many lines. Debug and trace lines are
// complete, because an operator has asked for detail.
func isLimited(lv level) bool { return lv <= levelError }

// isRepeat counts a line and reports whether it must be left out. text is the
// line without the part before its text, in the form y. The caller holds mu.
func (l *Logger) isRepeat(y *layout, lv level, text []byte) bool {
	r := &l.repeats
	now := time.Now()
	if r.texts == nil {
		r.seed, r.texts = maphash.MakeSeed(), make(map[uint64]repeat)
	}
	if now.Sub(r.began) >= repeatWindow && len(r.left) == 0 {
		clear(r.texts)
		r.began = now
	}
	key := kindOf(r.seed, text) + uint64(lv)
	one, known := r.texts[key]
	if !known && len(r.texts) >= repeatTextsMax {
		return false
	}
	one.count++
	one.lv = lv
	if one.count == repeatBurst+1 {
		one.text = y.shown(text)
		r.left = append(r.left, key)
		if len(r.left) == 1 {
			time.AfterFunc(repeatWindow-min(now.Sub(r.began), repeatWindow), l.endRepeats)
		}
	}
	r.texts[key] = one
	return one.count > repeatBurst
}

// aboutClient matches the start of a line about a client, such as "10.0.0.1:5000 - cid:7 - ".
// Clients of other protocols have another letter.
var aboutClient = regexp.MustCompile(`^(\S+):\d+ - [a-z]id:\d+ - `)

// kindOf returns a hash that is the same for lines that repeat each other. Lines about
// clients of one address do if only port, client id, other numbers and quoted text differ.
// Otherwise a stranger who fails to log in all the time could fill the disk.
func kindOf(seed maphash.Seed, text []byte) uint64 {
	var start []int
	if bytes.Contains(text, []byte("id:")) { // the first use of the expression allocates much, and the start needs none
		start = aboutClient.FindSubmatchIndex(text)
	}
	if start == nil {
		return maphash.Bytes(seed, text)
	}
	var h maphash.Hash
	h.SetSeed(seed)
	_, _ = h.Write(text[:start[3]]) // the address
	quoted := false
	for _, c := range text[start[1]:] {
		switch {
		case c == '\'':
			return h.Sum64() // the client's own bytes follow
		case c == '"':
			quoted = !quoted
		case !quoted && (c < '0' || c > '9'):
			_ = h.WriteByte(c)
		}
	}
	return h.Sum64()
}

// endRepeats ends the window and logs how many lines were left out in it.
func (l *Logger) endRepeats() {
	l.mu.Lock()
	r := &l.repeats
	told := make([]repeat, len(r.left))
	for i, key := range r.left {
		told[i] = r.texts[key]
	}
	r.left = r.left[:0]
	clear(r.texts)
	r.began = time.Now()
	l.mu.Unlock()
	for _, one := range told {
		l.put(one.lv, "Left out %d repeats of: %s", []any{one.count - repeatBurst, one.text})
	}
}

// shown returns the beginning of a line's text. It removes the escapes that
// writing the text again would add.
func (y *layout) shown(text []byte) string {
	s := strings.TrimSuffix(string(text), "\n")
	if y.json {
		var plain string
		if err := json.Unmarshal([]byte(`"`+strings.TrimSuffix(s, `}`)), &plain); err == nil {
			s = plain
		}
	}
	if len(s) > repeatShown {
		s = s[:repeatShown] + "..."
	}
	return s
}
