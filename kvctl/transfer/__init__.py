"""Import, export, backup and restore of records.

* `formats` converts between files and records.
* `writes` stores or deletes records in bulk, whatever their format was.
* `key_sort` sorts the records of a scan by key, in a temporary file.
* `backup` writes all records to a directory, and `restore` loads them back.
"""
