module github.com/kiloraft/kiloraft/test/console

go 1.26.0

replace github.com/kiloraft/kiloraft => ../..

require (
	github.com/chromedp/cdproto v0.161.4
	github.com/chromedp/chromedp v0.24.8
	github.com/kiloraft/kiloraft v0.0.0-00010101000000-000000000000
)

require github.com/go-json-experiment/json v0.0.0-20260213210345-44df1a37e875 // indirect
