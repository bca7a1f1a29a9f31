# The site that `just docs` builds. docs/hooks.py adds the navigation and the pages outside docs/.
site_name: AIOS
site_dir: build/site
use_directory_urls: false
strict: true
hooks: [docs/hooks.py]
exclude_docs: |
  hooks.py
  __pycache__/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false  # the fonts would come from another host
  features: [content.code.copy, navigation.footer, navigation.tabs, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

extra_css: [site.css]
extra:
  generator: false

plugins:
  - search
  - mkdocstrings:  # reads the source for reference/python.md, and imports none of it
      handlers:
        python:
          paths: [.]
          options:
            allow_inspection: false
            annotations_path: source
            group_by_category: false
            heading_level: 3
            line_length: 80
            members_order: source
            overloads_only: true
            show_labels: false
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true

markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # as on GitHub
