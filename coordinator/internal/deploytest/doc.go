// Package deploytest tests the packages, the Helm chart, the Compose file, the monitoring files and tracing with real tools.
// Run it with make test-deploy.
package deploytest
