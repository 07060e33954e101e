// Package programs tests that a program in another module can use Kiloraft.
//
// testdata/outside is a user's test with an embedded store. It runs in a module outside the checkout.
package programs
