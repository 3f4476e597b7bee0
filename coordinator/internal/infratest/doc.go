// Package infratest runs the lockstep program against etcd 3.5 and 3.6 and a three-broker Apache Kafka with SASL.
// Run it with make test-infra.
package infratest
