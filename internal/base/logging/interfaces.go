package logging

// These interfaces are what the other packages ask of a log. Each one adds a level to the one
// before it, and a Logger implements all of them. Their methods must not wait.
//
// Public packages export them under aliases, so none of them may gain a method.

// NoticeLog takes the lines that are always written.
type NoticeLog interface {
	Noticef(format string, args ...any)
	Warnf(format string, args ...any)
	Errorf(format string, args ...any)
}

// DebugLog also takes debug lines.
type DebugLog interface {
	NoticeLog
	Debugf(format string, args ...any)
}

// TraceLog also takes the lines that trace the protocol.
type TraceLog interface {
	DebugLog
	Tracef(format string, args ...any)
}

// FatalLog also takes the last line of a server that cannot continue.
type FatalLog interface {
	TraceLog
	Fatalf(format string, args ...any)
}
