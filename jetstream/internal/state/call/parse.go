package call

import "peregrine/jetstream/api"

// This file has the functions for Kind.Parse.

// Decode parses the body into v. An empty body leaves v unchanged.
func (c *Call) Decode(v any) *api.Error { return api.Decode(c.Body, v, c.env.Strict) }

// NoBody refuses a request with a body.
func NoBody(c *Call) (any, *api.Error) {
	if !api.IsEmpty(c.Body) {
		return nil, api.ErrNotEmptyRequest.Err()
	}
	return nil, nil
}

// AnyBody refuses a request without a body. The handler parses the body.
func AnyBody(c *Call) (any, *api.Error) {
	if api.IsEmpty(c.Body) {
		return nil, api.ErrBadRequest.Err()
	}
	return nil, nil
}

// Optional parses the body into a *T. It ignores a body that is not JSON.
func Optional[T any](c *Call) (any, *api.Error) {
	r := new(T)
	if !api.IsJSON(c.Body) {
		return r, nil
	}
	return r, c.Decode(r)
}

// JSON parses the body into a *T whose fields are all optional. The body may be empty, but any other body must be JSON.
func JSON[T any](c *Call) (any, *api.Error) {
	r := new(T)
	return r, c.Decode(r)
}

// Required parses the body into a *T. An empty body is an error.
func Required[T any](c *Call) (any, *api.Error) {
	if _, err := AnyBody(c); err != nil {
		return nil, err
	}
	return JSON[T](c)
}

// A Validator is a pointer to a request that has rules beyond its syntax.
type Validator[T any] interface {
	*T
	Valid() bool
}

// RequiredValid is like Required, but also refuses a request that is not valid.
func RequiredValid[T any, P Validator[T]](c *Call) (any, *api.Error) {
	return validate[T, P](Required[T](c))
}

// OptionalValid is like Optional, but also refuses a request that is not valid.
func OptionalValid[T any, P Validator[T]](c *Call) (any, *api.Error) {
	return validate[T, P](Optional[T](c))
}

func validate[T any, P Validator[T]](r any, err *api.Error) (any, *api.Error) {
	if err == nil && !r.(P).Valid() {
		err = api.ErrBadRequest.Err()
	}
	return r, err
}

// StreamConfig parses the body into an *api.StreamConfigRequest.
func StreamConfig(c *Call) (any, *api.Error) { return api.DecodeStreamConfig(c.Body, c.env.Strict) }

// Unpin parses the body into an api.ConsumerUnpinRequest.
func Unpin(c *Call) (any, *api.Error) { return api.DecodeUnpin(c.Body) }
