# Publishes the manual and the browser lab. In the repository's Pages settings, set the source to
# "GitHub Actions".
name: pages
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: pages
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: pip install -c requirements.lock '.[dev,site]' && .ci/site.py build/site
      - run: python -m pytest --long tests/dashboard/end_to_end/test_browser_lab.py
        env:
          KVCTL_TEST_BROWSER: google-chrome
          KVCTL_TEST_SITE: build/site
      - uses: actions/upload-pages-artifact@v5
        with:
          path: build/site
  deploy:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
