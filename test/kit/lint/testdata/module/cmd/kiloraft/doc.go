// Command kiloraft is fine.
package main

import _ "github.com/kiloraft/kiloraft/attic" // want imports "only lower floors"

func main() {}
