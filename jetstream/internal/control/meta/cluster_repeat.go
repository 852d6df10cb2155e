package meta

import "peregrine/jetstream/api"

// A request with a number is sent again if the meta leader changes before the answer, see metagroup.Node.Repeated.

// answerRepeated answers a request whose earlier attempt has had its effect, and reports whether that is so.
func (m *Controller) answerRepeated(r *Request, answer func(*Request, *api.StreamInfo, *api.Error)) bool {
	if m.node == nil || r.Number == 0 {
		return false
	}
	m.countDeferred(r, 1)
	repeated := m.node.Repeated(r.Number, func(info *api.StreamInfo, err *api.Error) {
		m.countDeferred(r, -1)
		if !m.passOn(r, err) {
			answer(r, info, err)
		}
	})
	if !repeated {
		m.countDeferred(r, -1)
	}
	return repeated
}

// passOn leaves a request to the next meta leader if this server has stopped leading before it knew the result.
func (m *Controller) passOn(r *Request, err *api.Error) bool {
	if r.Number == 0 || err == nil || err.Code != api.ErrClusterNotAvail || m.node.Leading() {
		return false
	}
	r.Lose()
	return true
}

func answerDeleted(r *Request, _ *api.StreamInfo, err *api.Error) { r.finish(err) }
