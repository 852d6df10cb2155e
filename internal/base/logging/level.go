package logging

// level is the severity of one line.
type level uint8

const (
	levelNotice level = iota
	levelWarn
	levelError
	levelFatal
	levelDebug
	levelTrace
)

// label holds the texts of a level: the label between time and text, plain and
// with colours, and the word in JSON.
type label struct{ plain, coloured, word string }

// The colours are nats-server's, so that people can read both logs alike.
var labels = [...]label{
	levelNotice: {"[INF] ", "[\x1b[32mINF\x1b[0m] ", "info"},
	levelWarn:   {"[WRN] ", "[\x1b[0;93mWRN\x1b[0m] ", "warn"},
	levelError:  {"[ERR] ", "[\x1b[31mERR\x1b[0m] ", "error"},
	levelFatal:  {"[FTL] ", "[\x1b[31mFTL\x1b[0m] ", "fatal"},
	levelDebug:  {"[DBG] ", "[\x1b[36mDBG\x1b[0m] ", "debug"},
	levelTrace:  {"[TRC] ", "[\x1b[33mTRC\x1b[0m] ", "trace"},
}
