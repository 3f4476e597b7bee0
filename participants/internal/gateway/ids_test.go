package gateway

import "testing"

// A changed id would charge a repeated order again.
func TestStoredIDsDoNotChange(t *testing.T) {
	equal(t, "payment id", paymentID("shop", "1"), "0093309cf224132de3c68d12fedc")
	equal(t, "account", paymentAccount("2bbb5f519e619c96120eedbdb819"), "payment/2bbb5f519e619c96120eedbdb819:{387}")
	equal(t, "an id outside the slots", paymentAccount("400b5f519e619c96120eedbdb819"), "")
}
