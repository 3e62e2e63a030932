"""Import, export, backup and restore of records.

* `formats` converts between files and records.
* `writes` stores or deletes records in bulk, whatever their format was.
* `backup` writes all records to a directory, and `restore` loads them back.
"""
