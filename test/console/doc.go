// Package console tests the web console in a headless Chromium, on a cluster of real processes.
//
//	make console-test                    all pages, hostile keys, other sites, faults, pins, logins, certificates and a proxy
//	make console-test ARGS=-short        each page in two looks instead of four, and fewer faults
//	make console-test ARGS='-run FirstView -v -shards 10000'
//	make screenshot                      the manual's picture
//
// Whatever a test does, it fails on an error or a warning in the browser's console, which includes violations of the content security
// policy, on a dialog, and on a request to another host. The browser itself reports each request that a dead node does not answer, so
// a test names such messages while it has caused them (tab.tolerate). Pictures of all pages go to bin/console-screenshots.
//
// The browser reaches nothing but loopback addresses. This is a module of its own, so the binary does not depend on chromedp.
package console
