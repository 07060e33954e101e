package main

func Example() {
	main()
	// Output:
	// web is at [192.0.2.1:80]
	// b starts
	// web is at [192.0.2.1:80 192.0.2.2:80]
	// a leaves
	// web is at [192.0.2.2:80]
	// b dies
	// web is at []
}
