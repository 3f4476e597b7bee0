// Package javatest tests the Spring Boot starter's example against real Lockstep processes.
// The tests need the installed starter: run make test-java or make chaos-java.
package javatest
