package server

// tokenLine is the default limit of a CONNECT line that may have a large token, in bytes.
const tokenLine = 64 << 10

// connectLine returns the limit for the arguments of CONNECT. A lowered MaxControlLine holds for CONNECT too.
func (o *Options) connectLine() int32 {
	switch {
	case o.MaxConnectLine > 0:
		return o.MaxConnectLine
	case o.MaxControlLine >= DefaultMaxControlLine && (o.Operator != nil || o.Callout != nil || len(o.OIDC) > 0):
		return max(o.MaxControlLine, tokenLine)
	}
	return o.MaxControlLine
}
