# The manual as HTML. hooks.py takes the order of the pages from docs/index.md.
site_name: Vastsky manual
docs_dir: ../../docs
site_dir: ../../build/manual
strict: true
use_directory_urls: false # file:// does not open a directory's index.html
theme:
  name: null
  custom_dir: theme
  static_templates: [search.html]
plugins: [] # the search plugin needs a web server
hooks: [hooks.py]
markdown_extensions:
  - def_list
  - toc: {permalink: "#"}
