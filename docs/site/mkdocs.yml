# The documentation site, which `./dev docs` builds.
site_name: Lignum
docs_dir: ..
site_dir: ../../build/docs
# The pages can then be read without a web server.
use_directory_urls: false
hooks: [hooks.py]
extra_css: [site/style.css]
extra_javascript: [site/search.js]

theme:
  name: material
  # The default font is loaded from the internet.
  font: false
  palette: {primary: brown, accent: deep orange}
  features: [navigation.tabs, navigation.top, content.code.copy]

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.magiclink
  - pymdownx.superfences
  - toc: {permalink: true}

# hooks.py replaces a pattern with the matching pages that are not listed above it. A page that
# matches no entry fails the build. repository/ stands for the files outside docs/.
nav:
  - Home:
      - README.md
      - About Lignum: repository/README.md
      - known-issues.md
      - repository/CHANGELOG.md
  - Concepts:
      - concepts/streams.md
      - concepts/guarantees.md
      - concepts/storage.md
      - concepts/*
  - Guides:
      - guides/tutorial.md
      - guides/cli.md
      - guides/console.md
      - guides/clients.md
      - inputs.md
      - http.md
      - alerts.md
      - guides/*
      - Operating:
          - operating/install.md
          - operating/running.md
          - operating/configuration.md
          - operating/cluster.md
          - operating/*
          - repository/SECURITY.md
  - Reference:
      - reference/logctl.md
      - reference/commands.md
      - reference/settings.md
      - reference/metrics.md
      - query.md
      - pipelines.md
      - logql.md
      - reference/*
  - Internals:
      - ARCHITECTURE.md
      - internals/*
      - Contributing:
          - repository/CONTRIBUTING.md
          - HACKING.md
          - STYLE.md
          - repository/*
      - Design notes:
          - design/README.md
          - design/*
