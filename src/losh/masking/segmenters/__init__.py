"""Every model behind one interface, `Segmenter`, made by one function, `make_segmenter`."""
