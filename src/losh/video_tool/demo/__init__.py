"""`losh demo`: a page, shown by Gradio, on which a clip and a sentence go through the model."""
