package sublist

func (l *list) appendExact(dst []*subscriber, pattern string) []*subscriber {
	sh, ok := analyse(pattern)
	w := l.wild.Load()
	if !ok || !sh.wild || w == nil {
		return dst
	}
	n, field := w.descend(w.locate(pattern, sh), pattern, false)
	if n == nil {
		return dst
	}
	e := field.Load()
	if e == nil {
		return dst
	}
	if s := e.set.Load(); s != nil {
		s.each(func(queue string, sub *subscriber) bool {
			if queue == "" {
				dst = append(dst, sub)
			}
			return true
		})
	}
	return dst
}
