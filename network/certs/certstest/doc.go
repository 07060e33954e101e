// Package certstest makes certificates as other tools do, for tests: of authorities that know nothing of Kiloraft's roles.
package certstest
