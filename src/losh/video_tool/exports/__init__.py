"""Read what annotation tools export, for `losh import-masks`: one module per tool."""
