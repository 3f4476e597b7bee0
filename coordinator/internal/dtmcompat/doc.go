// Package dtmcompat tests Lockstep as a replacement for DTM. It sends the same requests to both servers and compares the
// outcomes and the calls that participants receive. It also runs real nginx, Node.js and go-zero participants.
package dtmcompat
