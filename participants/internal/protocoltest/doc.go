// Package protocoltest runs the vectors in participants/protocol against the Go SDK, and checks them against the schema there.
// The Spring Boot starter's tests run the same vectors.
package protocoltest
