package engine

// WaitingError ends a client's wait early, and says what the transaction is waiting for. The transaction continues.
// It matches ErrUnavailable, but its text stands alone.
type WaitingError string

func (e WaitingError) Error() string { return string(e) }

// Unwrap returns ErrUnavailable.
func (WaitingError) Unwrap() error { return ErrUnavailable }
