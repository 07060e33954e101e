// Package tracetest is a collector of OpenTelemetry for tests.
package tracetest
