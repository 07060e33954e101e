// This package has no layer.
package attic
