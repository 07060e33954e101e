// Package docs holds the manual, the files for deployments, and the examples. README.md lists its pages.
package docs
